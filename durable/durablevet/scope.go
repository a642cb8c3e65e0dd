package durablevet

import (
	"go/ast"
	"go/types"
	"slices"

	"golang.org/x/tools/go/ast/edge"
	"golang.org/x/tools/go/ast/inspector"
	"golang.org/x/tools/go/types/typeutil"
)

// This file decides whether code belongs to a workflow, or to a function of Run.

// scope is where a piece of code runs.
type scope int

const (
	elsewhere scope = iota
	inWorkflow
	inRun // in a function of Run, or of a tool, that a workflow has written
)

func (c *check) scopeOf(at inspector.Cursor) scope {
	for f := range at.Enclosing((*ast.FuncDecl)(nil), (*ast.FuncLit)(nil)) {
		switch n := f.Node().(type) {
		case *ast.FuncDecl:
			if getsWorkflow(c.info.Defs[n.Name].Type()) {
				return inWorkflow
			}
		case *ast.FuncLit:
			if getsWorkflow(c.info.TypeOf(n)) {
				return inWorkflow
			}

			outer := c.scopeOf(f.Parent())
			if outer == inWorkflow && c.goesToRun(f) {
				return inRun
			}
			return outer
		}
	}
	return elsewhere
}

// getsWorkflow reports whether a function has the workflow in its parameters or its receiver. A method with a context
// may share its receiver with workflow code, but is a function of Run.
func getsWorkflow(function types.Type) bool {
	signature := function.(*types.Signature)
	parameters := slices.Collect(signature.Params().Variables())
	if slices.ContainsFunc(parameters, func(v *types.Var) bool { return isWorkflow(v.Type()) }) {
		return true
	}

	if receiver := signature.Recv(); receiver != nil {
		parameters = append(parameters, receiver)
	}
	return !takesContext(signature) && slices.ContainsFunc(parameters, func(v *types.Var) bool { return holdsWorkflow(v.Type()) })
}

func isWorkflow(t types.Type) bool {
	pointer, isPointer := types.Unalias(t).(*types.Pointer)
	return isPointer && isNamed(pointer.Elem(), "postrider/durable", "Workflow")
}

// holdsWorkflow reports whether t is a struct with the workflow in a field, or points to one.
func holdsWorkflow(t types.Type) bool {
	if pointer, isPointer := t.Underlying().(*types.Pointer); isPointer {
		t = pointer.Elem()
	}

	fields, isStruct := t.Underlying().(*types.Struct)
	return isStruct && slices.ContainsFunc(slices.Collect(fields.Fields()), func(f *types.Var) bool { return isWorkflow(f.Type()) })
}

func isNamed(t types.Type, path, name string) bool {
	named, ok := types.Unalias(t).(*types.Named)
	return ok && named.Obj().Name() == name && named.Obj().Pkg() != nil && named.Obj().Pkg().Path() == path
}

func takesContext(t types.Type) bool {
	signature, isFunction := t.Underlying().(*types.Signature)
	return isFunction && signature.Params().Len() > 0 && isNamed(signature.Params().At(0).Type(), "context", "Context")
}

// goesToRun reports whether a function value in workflow code is called only by Run or by a tool. It follows the value through
// variables, and into the functions of the package. Beyond those, the parameter of the type Context tells, because a
// workflow has no context.
func (c *check) goesToRun(value inspector.Cursor) bool {
	hasContext := takesContext(c.info.TypeOf(value.Node().(ast.Expr)))
	kind, index := value.ParentEdge()

	switch parent := value.Parent().Node(); kind {
	case edge.ParenExpr_X:
		return c.goesToRun(value.Parent())
	case edge.CallExpr_Fun:
		return false
	case edge.ValueSpec_Values:
		return c.isOnlyForRun(c.info.ObjectOf(parent.(*ast.ValueSpec).Names[index]))
	case edge.AssignStmt_Rhs:
		if name, isVariable := parent.(*ast.AssignStmt).Lhs[index].(*ast.Ident); isVariable {
			return c.isOnlyForRun(c.info.ObjectOf(name))
		}
	case edge.CallExpr_Args:
		callee := typeutil.StaticCallee(c.info, parent.(*ast.CallExpr))
		isInPackage := callee != nil && callee.Pkg() == c.pass.Pkg
		if isInPackage && !hasContext {
			parameters := callee.Origin().Signature().Params()
			return c.isOnlyForRun(parameters.At(min(index, parameters.Len()-1)))
		}
	}
	return hasContext
}

// isOnlyForRun reports whether a variable with a function is used, and only for Run.
func (c *check) isOnlyForRun(variable types.Object) bool {
	if c.following[variable] { // a recursive function; its other uses decide
		return true
	}
	c.following[variable] = true
	defer delete(c.following, variable)

	isUsed := false
	for _, use := range c.uses[variable] {
		if use.ParentEdgeKind() == edge.AssignStmt_Lhs {
			continue
		}

		isUsed = true
		if c.scopeOf(use) != inRun && !c.goesToRun(use) {
			return false
		}
	}
	return isUsed
}
