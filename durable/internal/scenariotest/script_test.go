package scenariotest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"time"

	"postrider/durable"
)

var start = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

// scope evaluates the statements of a scripted scenario, for a workflow or for a handler.
type scope struct {
	p    *player
	w    *workflow
	step *durable.Step
	set  func(value any) // sets the field of the handler's state

	variables object
	caught    error
}

type toolArgs struct {
	What any `json:"what,omitempty"`
}

// waiting lists the statements that an SDK must await. Without an await, they run in a branch.
var waiting = []string{
	"act", "held", "call", "ask", "ask for an integer", "sleep", "receive", "message", "select", "gather", "fail fast",
	"fail late", "with await", "run",
}

func waits(statement any) bool {
	s := statement.(list)
	return len(s) == 0 || text(s[0]) == "" || slices.Contains(waiting, text(s[0]))
}

// evaluate returns the value of a statement, or of the last one in a list.
func (s *scope) evaluate(statement any) (value any, err error) {
	items := statement.(list)
	if len(items) == 0 || text(items[0]) == "" {
		for i := 0; i < len(items) && err == nil; i++ {
			value, err = s.evaluate(items[i])
		}
		return value, err
	}

	args := slices.Clone(items[1:])
	options, hasOptions := item(items, len(items)-1).(object)
	if hasOptions {
		args = args[:len(args)-1]
	}
	for i := range args {
		args[i] = s.fill(args[i])
	}

	for _, kind := range []func(string, list, object) (any, error){s.effect, s.wait, s.control} {
		if value, err = kind(text(items[0]), args, options); err != errUnknown {
			return value, err
		}
	}
	s.p.unknown.CompareAndSwap(nil, new(text(items[0]))) // a panic could pass for a planned bug
	return nil, err
}

var errUnknown = errors.New("unknown statement")

func (s *scope) effects() durable.Effects {
	if s.w != nil {
		return s.w.Effects
	}
	return s.step.Effects
}

func (s *scope) emit(typ, data any) {
	if s.w != nil {
		s.w.Emit(text(typ), data)
	} else {
		s.step.Emit(text(typ), data)
	}
}

func toolOf(name any, options object) durable.Tool[toolArgs, any] {
	tool := durable.NodeTool[toolArgs, any](inGo(name))
	if options["timeout"] != nil {
		tool = tool.Within(duration(options["timeout"]))
	}
	if options["retry"] != nil {
		tool = tool.Retry(integer(options["retry"]), duration(cmp.Or(options["backoff"], "1s")))
	}
	if options["parallel"] == true {
		tool = tool.Parallel()
	}
	return tool
}

func commandOf(args list, options object) durable.Command {
	return durable.Command{
		Agent: text(args[0]), Run: text(args[1]), Type: text(args[2]), Data: item(args, 3),
		Delay: duration(options["delay"]), Detach: options["detach"] == true,
	}
}

func timeoutOf(options object) time.Duration {
	if options["timeout"] == nil {
		return durable.Forever
	}
	return duration(options["timeout"])
}

// effect evaluates the statements that return at once.
func (s *scope) effect(name string, args list, options object) (any, error) {
	switch name {
	case "emit":
		s.emit(args[0], item(args, 1))
	case "emit list":
		s.emit(args[0], args[1:])
	case "publish":
		s.effects().Publish(durable.Message{Topic: text(args[0]), Payload: args[1], Retain: options["retain"] == true})
	case "publish at random":
		s.effects().Publish(durable.Message{Topic: text(args[0]), Payload: rand.Float64()})
	case "send":
		s.effects().Send(commandOf(args, options))
	case "undo":
		s.variables["undo "+text(item(args, 1))] = toolOf(args[0], options).Undo(s.w, toolArgs{item(args, 1)})
	case "undo publish":
		s.variables["undo "+text(args[1])] = s.w.Undo().Publish(durable.Message{Topic: text(args[0]), Payload: args[1]})
	case "withdraw":
		s.variables["undo "+text(args[0])].(durable.Undo).Withdraw()
	case "status":
		s.w.Status(args[0])
	case "timer":
		if at, ok := args[1].(time.Time); ok {
			s.step.Timer(text(args[0]), at.Sub(s.step.Now), item(args, 2))
		} else {
			s.step.Timer(text(args[0]), duration(args[1]), item(args, 2))
		}
	case "cancel":
		s.step.CancelTimer(text(args[0]))
	case "done":
		s.step.Done()
	case "set":
		s.set(args[1])
	case "log":
		return s.p.log(text(args[0])), nil
	default:
		return nil, errUnknown
	}
	return nil, nil
}

// wait evaluates the operations that wait.
func (s *scope) wait(name string, args list, options object) (any, error) {
	switch name {
	case "act", "held":
		return s.wait("call", list{name, args[0]}, options)
	case "call":
		if s.w == nil {
			toolOf(args[0], options).Request(s.step, toolArgs{item(args, 1)})
			return nil, nil
		}
		return toolOf(args[0], options).Call(s.w, toolArgs{item(args, 1)})
	case "ask":
		return durable.Ask[any](s.w, commandOf(args, options), timeoutOf(options))
	case "ask for an integer":
		return durable.Ask[int](s.w, commandOf(args, options), timeoutOf(options))
	case "receive":
		return durable.Receive[any](s.w, text(args[0]), timeoutOf(options))
	case "receive an integer":
		return durable.Receive[int](s.w, text(args[0]), durable.Forever)
	case "select":
		var cases []durable.SelectCase
		for _, typ := range args {
			cases = append(cases, durable.Case(text(typ), new(any), nil))
		}
		return durable.Select(s.w, timeoutOf(options), cases...)
	case "message":
		return message[any](s.w, text(args[0]), timeoutOf(options))
	case "sleep":
		return nil, s.w.Sleep(duration(args[0]))
	case "sleep until":
		return nil, s.w.Sleep(start.Add(duration(args[0])).Sub(s.w.Now()))
	case "run":
		return durable.Run(s.w, "function", args[1:], func(context.Context, list) (any, error) { return s.evaluate(args[0]) })
	case "run a fake":
		return durable.Retry(s.w, integer(options["retry"]), time.Second, func() (any, error) {
			return durable.Run(s.w, "fake", toolArgs{}, s.p.fake(text(args[0])))
		})
	case "with await":
		return s.evaluate(args[0])
	case "gather", "fail late":
		if s.p.failsTogether {
			return all(s.w, s.branches(args))
		}
		return gather(s.w, s.branches(args)...)
	case "fail fast":
		return all(s.w, s.branches(args))
	}
	return nil, errUnknown
}

func (s *scope) branches(statements list) (functions []func() (any, error)) {
	for _, statement := range statements {
		functions = append(functions, func() (any, error) { return s.evaluate(statement) })
	}
	return functions
}

// all cancels the other branches after the first failure.
func all(w *workflow, branches []func() (any, error)) (any, error) {
	results := make(list, len(branches))
	var functions []func() error
	for i, f := range branches {
		functions = append(functions, func() (err error) {
			results[i], err = f()
			return err
		})
	}
	return results, durable.All(w, functions...)
}

// control evaluates the statements that stand for the language itself.
func (s *scope) control(name string, args list, options object) (value any, err error) {
	switch name {
	case "value":
		return args[0], nil
	case "switch":
		if body, ok := options[fmt.Sprint(args[0])]; ok {
			return s.evaluate(body)
		}
		return s.evaluate(options["else"])
	case "read":
		s.variables["data"], err = s.evaluate(args[0])
	case "act on":
		if value, err = s.evaluate(args[0]); err == nil {
			return s.wait("act", list{value}, nil)
		}
	case "let":
		s.variables[text(args[0])], err = s.start(args[1])
	case "get":
		if future, ok := s.variables[text(args[0])].(*durable.Future[any]); ok {
			return future.Wait()
		}
		return s.variables[text(args[0])], nil
	case "start":
		for i := 0; i < len(args) && err == nil; i++ {
			_, err = s.start(args[i])
		}
	case "repeat":
		values := make(list, integer(args[0]))
		for i := 0; i < len(values) && err == nil; i++ {
			values[i], err = s.evaluate(args[1])
		}
		return values, err
	case "try":
		return s.try(args[0], options)
	case "cleanup":
		err = s.w.Cleanup(func() (err error) {
			value, err = s.evaluate(args[0])
			return err
		})
		return value, err
	case "restart":
		return nil, s.w.Restart(item(args, 0))
	case "restart with the next number":
		return nil, s.w.Restart(integer(s.variables["data"]) + 1)
	case "fail", "wrap":
		return nil, &durable.Failure{Text: text(item(args, 0)), Code: text(options["code"])}
	case "I/O error":
		return nil, errors.New("I/O error")
	case "rethrow":
		return nil, s.caught
	case "rethrow unless":
		if value, err = s.evaluate(args[0]); err == nil && !satisfies(value, args[1]) {
			return nil, s.caught
		}
	case "bug":
		panic("secret")
	default:
		return nil, errUnknown
	}
	return nil, err
}

// start evaluates a statement without waiting for it.
func (s *scope) start(statement any) (any, error) {
	if s.w != nil && waits(statement) {
		return durable.Go(s.w, func() (any, error) { return s.evaluate(statement) }), nil
	}
	return s.evaluate(statement)
}

func satisfies(value, condition any) bool {
	_, isList := value.(list)
	return map[any]bool{"is true": value == true, "is false": value == false, "is a list": isList}[condition]
}

func (s *scope) try(body any, handlers object) (value any, err error) {
	if cleanup := handlers["finally"]; cleanup != nil {
		defer func() {
			if _, failed := s.evaluate(cleanup); failed != nil {
				err = failed
			}
		}()
	}

	if value, err = s.evaluate(body); err == nil {
		return value, nil
	}
	for _, class := range classesOf(err) {
		if handler := handlers[class]; handler != nil {
			inner := *s
			inner.caught = err
			return inner.evaluate(handler)
		}
	}
	return nil, err
}

// classesOf returns the exceptions of the SDKs that catch an error.
func classesOf(err error) []string {
	switch {
	case errors.Is(err, durable.ErrCancelled):
		return []string{"Cancelled"}
	case errors.Is(err, durable.ErrUncertain):
		return []string{"Uncertain", "Exception"}
	case errors.Is(err, durable.ErrTimeout):
		return []string{"Timeout", "Failure", "Exception"}
	}
	return []string{"Failure", "Exception"}
}

// statusOf returns the status of the call that has given a handler err.
func statusOf(err error) string {
	if err == nil {
		return "ok"
	}
	return cmp.Or(map[string]string{"Uncertain": "uncertain", "Timeout": "expired"}[classesOf(err)[0]], "error")
}

var fieldPattern = regexp.MustCompile(`\{[\w.]+}`)

// fill replaces the fields in an argument.
func (s *scope) fill(argument any) any {
	template, ok := argument.(string)
	switch {
	case !ok:
		return argument
	case template != "" && fieldPattern.FindString(template) == template:
		return s.field(template)
	}
	return fieldPattern.ReplaceAllStringFunc(template, func(field string) string { return fmt.Sprint(s.field(field)) })
}

func (s *scope) field(field string) any {
	var step durable.Step
	if s.w == nil {
		step.Name, step.Topic, step.Now, step.Late = s.step.Name, s.step.Topic, s.step.Now, s.step.Late
	} else {
		step.Name, step.Topic, step.Now, step.Late = s.w.Name(), s.w.Topic(), s.w.Now(), s.w.Late()
	}

	switch name, path, _ := strings.Cut(strings.Trim(field, "{}"), "."); name {
	case "data":
		return at(s.variables["data"], path)
	case "error":
		return s.caught.Error()
	case "late":
		if seconds := step.Late.Round(time.Second).Seconds(); seconds > 0 {
			return fmt.Sprintf(" late %.0f", seconds)
		}
		return ""
	case "now":
		return step.Now
	case "original_name":
		return step.Name
	case "seconds":
		return step.Now.Sub(start).Round(time.Second).Seconds()
	case "topic":
		return step.Topic
	}
	s.p.unknown.Store(&field)
	return nil
}
