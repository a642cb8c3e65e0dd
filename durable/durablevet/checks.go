package durablevet

import (
	"go/ast"
	"go/token"
	"go/types"
	"slices"

	"golang.org/x/tools/go/analysis"
	"golang.org/x/tools/go/analysis/passes/inspect"
	"golang.org/x/tools/go/ast/edge"
	"golang.org/x/tools/go/ast/inspector"
	"golang.org/x/tools/go/types/typeutil"
)

const (
	goroutineAdvice = "use durable.Go or durable.All"
	channelAdvice   = "branches share variables, and wait with Future.Wait or durable.Receive"
	clockAdvice     = "use w.Now, w.Sleep or the timeout of a wait"
	mapMessage      = "a workflow depends on the order of a map, which differs in a replay; use slices.Sorted(maps.Keys(m))"
)

// forbidden has the advice for each function that workflow code must not use.
var forbidden = map[string]string{
	"time.Now": clockAdvice, "time.Since": clockAdvice, "time.Until": clockAdvice, "time.Sleep": clockAdvice,
	"time.After": clockAdvice, "time.AfterFunc": clockAdvice, "time.Tick": clockAdvice,
	"time.NewTimer": clockAdvice, "time.NewTicker": clockAdvice,
	"context.WithTimeout": clockAdvice, "context.WithTimeoutCause": clockAdvice,
	"context.WithDeadline": clockAdvice, "context.WithDeadlineCause": clockAdvice,

	"(*sync.WaitGroup).Go":                   goroutineAdvice,
	"(*golang.org/x/sync/errgroup.Group).Go": goroutineAdvice,
}

// writers has the functions that write to an argument, with its index.
var writers = map[string]int{
	"clear": 0, "copy": 0, "delete": 0, "maps.Copy": 0, "maps.Insert": 0, "maps.DeleteFunc": 0,
	"encoding/json.Unmarshal": 1, "(*encoding/json.Decoder).Decode": 0,
	"encoding/json/v2.Unmarshal": 1, "encoding/json/v2.UnmarshalRead": 1,
	"encoding/xml.Unmarshal": 1, "(*encoding/xml.Decoder).Decode": 0,
}

// scanners has the functions that write to all arguments from an index on.
var scanners = map[string]int{
	"(*database/sql.Row).Scan": 0, "(*database/sql.Rows).Scan": 0, "fmt.Sscan": 1, "fmt.Sscanf": 2,
}

var sorters = []string{
	"slices.Sort", "slices.SortFunc", "slices.SortStableFunc", "slices.Sorted", "slices.SortedFunc", "slices.SortedStableFunc",
	"sort.Strings", "sort.Ints", "sort.Float64s", "sort.Slice", "sort.SliceStable", "sort.Sort", "sort.Stable",
}

// check is the analysis of one package.
type check struct {
	pass    *analysis.Pass
	info    *types.Info
	root    inspector.Cursor
	ignored map[line]bool

	uses      map[types.Object][]inspector.Cursor // of variables
	following map[types.Object]bool               // the variables that isOnlyForRun is working on
}

func run(pass *analysis.Pass) (any, error) {
	c := &check{
		pass: pass, info: pass.TypesInfo, root: pass.ResultOf[inspect.Analyzer].(*inspector.Inspector).Root(),
		ignored: ignoredLines(pass), uses: map[types.Object][]inspector.Cursor{}, following: map[types.Object]bool{},
	}
	for name := range c.root.Preorder((*ast.Ident)(nil)) {
		if v, isVariable := c.info.Uses[name.Node().(*ast.Ident)].(*types.Var); isVariable {
			c.uses[v] = append(c.uses[v], name)
		}
	}

	for at := range c.root.Preorder() {
		if message := c.nondeterminism(at); message != "" && c.scopeOf(at) == inWorkflow {
			c.report(at.Node(), message)
		}
		for _, target := range c.written(at.Node()) {
			c.checkAssignment(at, target)
		}
	}
	return nil, nil
}

func (c *check) report(n ast.Node, message string) {
	if !c.ignored[lineOf(c.pass.Fset, n.Pos())] {
		c.pass.Report(analysis.Diagnostic{Pos: n.Pos(), Message: message})
	}
}

// calleeOf returns the full name of the function that a node calls, or "".
func (c *check) calleeOf(n ast.Node) string {
	call, isCall := n.(*ast.CallExpr)
	if !isCall {
		return ""
	}

	switch callee := typeutil.Callee(c.info, call).(type) {
	case *types.Func:
		return callee.FullName()
	case *types.Builtin:
		return callee.Name()
	}
	return ""
}

// nondeterminism returns what is wrong with a node if it is workflow code, or "".
func (c *check) nondeterminism(at inspector.Cursor) string {
	const usesChannel = "a workflow uses a channel, which a replay does not restore; " + channelAdvice

	switch n := at.Node().(type) {
	case *ast.GoStmt:
		return "a workflow has a go statement, which each replay repeats; " + goroutineAdvice
	case *ast.SelectStmt:
		return "a workflow has a select statement, whose choice differs in a replay; use durable.Select or durable.First"
	case *ast.SendStmt:
		if !isCaseOfSelect(at) {
			return usesChannel
		}
	case *ast.UnaryExpr:
		if n.Op == token.ARROW && !isCaseOfSelect(at) {
			return usesChannel
		}
	case *ast.Ident:
		if f, isFunction := c.info.Uses[n].(*types.Func); isFunction && forbidden[f.FullName()] != "" {
			return "a workflow uses " + f.FullName() + ", which a replay does not repeat in the same way; " + forbidden[f.FullName()]
		}
	case *ast.RangeStmt:
		switch coreType(c.info.TypeOf(n.X)).(type) {
		case *types.Chan:
			return usesChannel
		case *types.Map:
			if c.dependsOnOrder(at) {
				return mapMessage
			}
		}
	case *ast.CallExpr:
		switch c.calleeOf(n) {
		case "close":
			return usesChannel
		case "maps.All", "maps.Keys", "maps.Values":
			if c.dependsOnOrder(at) {
				return mapMessage
			}
		}
	}
	return ""
}

// coreType is Underlying, but for a type parameter such as M ~map[K]V it returns the map.
func coreType(t types.Type) types.Type {
	constraint, isInterface := t.Underlying().(*types.Interface)
	if !isInterface || constraint.NumEmbeddeds() == 0 {
		return t.Underlying()
	}
	if union, isUnion := constraint.EmbeddedType(0).(*types.Union); isUnion {
		return coreType(union.Term(0).Type())
	}
	return coreType(constraint.EmbeddedType(0))
}

// isCaseOfSelect reports whether a node is within the communication of a select, which is reported as a whole.
func isCaseOfSelect(at inspector.Cursor) bool {
	for enclosing := range at.Enclosing() {
		if enclosing.ParentEdgeKind() == edge.CommClause_Comm {
			return true
		}
	}
	return false
}

// dependsOnOrder reports whether the order of a map can have an effect. at is a range statement over the map, or an expression
// with its items in their order.
func (c *check) dependsOnOrder(at inspector.Cursor) bool {
	if loop, isLoop := at.Node().(*ast.RangeStmt); isLoop {
		return loop.Key != nil && !c.onlyCollects(loop.Body, loop)
	}

	kind, index := at.ParentEdge()
	switch parent := at.Parent().Node(); kind {
	case edge.RangeStmt_X:
		return c.dependsOnOrder(at.Parent())
	case edge.AssignStmt_Rhs:
		return !c.isSortedAfter(parent.(*ast.AssignStmt).Lhs[index], parent)
	case edge.ValueSpec_Values:
		return !c.isSortedAfter(parent.(*ast.ValueSpec).Names[index], parent)
	case edge.CallExpr_Args:
		switch callee := c.calleeOf(parent); callee {
		case "slices.Collect", "slices.AppendSeq":
			return c.dependsOnOrder(at.Parent())
		case "maps.Collect", "maps.Insert", "len", "slices.Contains", "slices.Min", "slices.Max":
			return false
		default:
			return !slices.Contains(sorters, callee)
		}
	}
	return true
}

// onlyCollects reports whether a statement in a loop does no more than count, or fill slices that are sorted after the loop.
func (c *check) onlyCollects(statement ast.Stmt, loop *ast.RangeStmt) bool {
	switch s := statement.(type) {
	case nil, *ast.IncDecStmt:
		return true
	case *ast.BranchStmt:
		return s.Tok == token.CONTINUE && s.Label == nil
	case *ast.BlockStmt:
		return !slices.ContainsFunc(s.List, func(inner ast.Stmt) bool { return !c.onlyCollects(inner, loop) })
	case *ast.IfStmt:
		return !c.usesWorkflow(s) && c.onlyCollects(s.Body, loop) && c.onlyCollects(s.Else, loop)
	case *ast.AssignStmt:
		target := s.Lhs[0]
		if item, isItem := target.(*ast.IndexExpr); isItem {
			target = item.X
		}
		return len(s.Lhs) == 1 && !c.usesWorkflow(s) && c.isSortedAfter(target, loop)
	}
	return false
}

func (c *check) usesWorkflow(n ast.Node) bool {
	for inner := range ast.Preorder(n) {
		name, isName := inner.(*ast.Ident)
		if !isName {
			continue
		}
		if used := c.info.Uses[name]; used != nil && isWorkflow(used.Type()) {
			return true
		}
	}
	return false
}

// isSortedAfter reports whether the first use of a variable after a node sorts it. Its length may be read, and items appended.
func (c *check) isSortedAfter(target ast.Expr, n ast.Node) bool {
	for _, use := range c.uses[c.variableOf(target)] {
		if use.Node().Pos() < n.End() {
			continue
		}

		for call := range use.Enclosing((*ast.CallExpr)(nil)) {
			if slices.Contains(sorters, c.calleeOf(call.Node())) {
				return true
			}
		}

		callee := c.calleeOf(use.Parent().Node())
		ignoresOrder := callee == "len" || callee == "append" || use.ParentEdgeKind() == edge.AssignStmt_Lhs
		if !ignoresOrder {
			return false
		}
	}
	return false
}

// written returns the expressions to which a node assigns.
func (c *check) written(n ast.Node) []ast.Expr {
	switch n := n.(type) {
	case *ast.AssignStmt:
		return n.Lhs
	case *ast.IncDecStmt:
		return []ast.Expr{n.X}
	case *ast.RangeStmt:
		return []ast.Expr{n.Key, n.Value}
	case *ast.CallExpr:
		callee := c.calleeOf(n)
		if index, writes := writers[callee]; writes && index < len(n.Args) {
			return n.Args[index : index+1]
		}
		if index, scans := scanners[callee]; scans && index < len(n.Args) {
			return n.Args[index:]
		}
	}
	return nil
}

// variableOf returns the variable of which an expression is a part, or nil.
func (c *check) variableOf(e ast.Expr) types.Object {
	switch e := e.(type) {
	case *ast.Ident:
		return c.info.ObjectOf(e)
	case *ast.SelectorExpr:
		return c.variableOf(e.X)
	case *ast.IndexExpr:
		return c.variableOf(e.X)
	case *ast.SliceExpr:
		return c.variableOf(e.X)
	case *ast.StarExpr:
		return c.variableOf(e.X)
	case *ast.ParenExpr:
		return c.variableOf(e.X)
	case *ast.UnaryExpr:
		return c.variableOf(e.X)
	}
	return nil
}

// checkAssignment reports a function of Run that assigns to a variable of workflow code. A variable of the package, or a
// receiver that all runs share, outlives the step.
func (c *check) checkAssignment(at inspector.Cursor, target ast.Expr) {
	v, isVariable := c.variableOf(target).(*types.Var)
	if !isVariable {
		return
	}

	isSharedReceiver := v.Kind() == types.RecvVar && !holdsWorkflow(v.Type())
	if isSharedReceiver || c.scopeOf(at) != inRun {
		return
	}

	declaration, found := c.root.FindByPos(v.Pos(), v.Pos()+token.Pos(len(v.Name())))
	if found && c.scopeOf(declaration) == inWorkflow {
		c.report(target, "a function of Run assigns to the captured variable "+v.Name()+
			", which loses that value in a replay; return the value from the function")
	}
}
