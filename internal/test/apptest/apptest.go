// Package apptest is a fake app, so that tests of --app need no other language. Its source code is a JSON file.
package apptest

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"
)

// Source is the content of the app's file. Any other content is a syntax error.
type Source struct {
	Version string // appears in states and in calls.log
	Mode    string // "exit", "hang", "raw" or "mcp" imitate programs that are no apps
	Import  string // another file, relative to this one, whose fields replace these
	Stdout  string // written before the first request is read
	Gate    string // a file whose existence keeps a new process from reading its first request

	Agents, Subscriptions, Schedules, Warnings json.RawMessage // as declared

	AppVersion json.RawMessage `json:"app_version"`
	Tools      []Tool
}

// Tool declares a function. What the function does depends only on its Args.
type Tool struct {
	Name                string
	Approve, Idempotent any
	UserApproval        bool
	Concurrency         int
	TimeoutMS           int `json:"timeout_ms"`
}

// Args are the arguments of every function. It appends "start TOOL VERSION" and "end TOOL VERSION" to calls.log.
type Args struct {
	Wait   string          // a file that must exist before the function returns
	Block  bool            // the process reads no request meanwhile
	Fail   string          // an explicit failure
	Raise  string          // an exception
	Unless string          // a file that prevents the exception
	Env    string          // return this variable
	Result json.RawMessage // default: the version
}

// State is that of every agent. An input's data may be {"calls": […]}, {"usage": …} or {"error": …}, or the
// string "hang" or "crash". The function reads of a device returns its report, and payload its arguments.
type State struct {
	Version string            `json:"version"`
	Agent   string            `json:"agent"`
	Seed    string            `json:"seed"`
	Inputs  int               `json:"inputs"` // apart from results
	Results []json.RawMessage `json:"results"`
}

type program struct {
	Source
	dir     string
	files   []string
	writing sync.Mutex
}

// Main runs the app whose source is at path, and returns its exit code. All other files are beside that one. A tool
// process writes its ID to tool.pid, and every process appends its requests to requests.log.
func Main(path string) int {
	path, _ = filepath.Abs(path)
	p := &program{dir: filepath.Dir(path)}
	for next := filepath.Base(path); next != ""; next = p.Import {
		file := filepath.Join(p.dir, next)
		text, _ := os.ReadFile(file)
		p.files, p.Import = append(p.files, file), ""
		if err := json.Unmarshal(text, &p.Source); err != nil {
			fmt.Fprintf(os.Stderr, "  File %q, line 1\nSyntaxError: invalid syntax\n", next)
			return 1
		}
	}

	_, _ = io.WriteString(os.Stdout, p.Stdout)

	for p.Gate != "" && p.exists(p.Gate) {
		<-time.After(5 * time.Millisecond)
	}

	switch p.Mode {
	case "exit":
		return 0
	case "hang":
		fmt.Fprintln(os.Stderr, "waiting for nothing")
		_, _ = io.Copy(io.Discard, os.Stdin)
		return 0
	}

	var functions sync.WaitGroup
	defer functions.Wait()
	lines := bufio.NewScanner(os.Stdin)
	for lines.Buffer(nil, 32<<20); lines.Scan(); {
		p.record("requests.log", lines.Text())

		var r request
		switch err := json.Unmarshal(lines.Bytes(), &r); {
		case err != nil:
			return 1
		case r.JSONRPC == "" || p.Mode == "raw":
			p.step(r)
		case r.Method == "tools/call" && !r.Params.Arguments.Block:
			functions.Go(func() { p.answer(r) })
		case r.ID != nil:
			p.answer(r)
		}
	}
	return 0
}

// request has the fields of both protocols.
type request struct {
	ID json.RawMessage

	JSONRPC, Method string
	Params          struct {
		ProtocolVersion, Name string
		Arguments             Args
		Meta                  json.RawMessage `json:"_meta"`
	}

	Agent, Replay string
	State         State
	Input         struct {
		Type string
		Data json.RawMessage
	}
}

type object = map[string]any

// write starts a line with the same member as the SDKs do.
func (p *program) write(message object) {
	first := "id"
	if message["jsonrpc"] != nil {
		first = "jsonrpc"
	}
	line, _ := json.Marshal(object{first: message[first]})
	if delete(message, first); len(message) > 0 {
		rest, _ := json.Marshal(message)
		line = fmt.Appendf(line[:len(line)-1], ",%s", rest[1:])
	}

	p.writing.Lock()
	defer p.writing.Unlock()
	_, _ = os.Stdout.Write(append(line, '\n'))
}

func (p *program) step(r request) {
	if r.Replay == "check" {
		p.write(object{"id": r.ID})
		return
	}

	switch string(r.Input.Data) {
	case `"hang"`:
		p.record("hung.log", strconv.Itoa(os.Getpid()))
		<-time.After(time.Hour)
	case `"crash"`:
		os.Exit(1) //nolint:forbidigo // the process imitates an app that crashes
	}

	switch r.Input.Type {
	case "postrider.device.reads":
		p.write(object{"id": r.ID, "state": r.Input.Data})
		return
	case "postrider.device.payload":
		p.write(object{"id": r.ID, "messages": []object{{"topic": "ignored", "data": r.Input.Data}}})
		return
	}

	state := r.State
	state.Version, state.Agent, state.Seed = p.Version, r.Agent, os.Getenv("PYTHONHASHSEED")

	var data struct{ Calls, Commands, Usage, Error json.RawMessage }
	if r.Input.Type == "postrider.call.result" {
		state.Results = append(state.Results, r.Input.Data)
	} else {
		state.Inputs++
		_ = json.Unmarshal(r.Input.Data, &data) // other data makes no calls
	}
	if data.Error != nil {
		p.write(object{"id": r.ID, "error": data.Error})
		return
	}
	p.write(object{"id": r.ID, "state": state, "calls": data.Calls, "commands": data.Commands, "usage": data.Usage})
}

func (p *program) answer(r request) {
	result := object{}
	switch r.Method {
	case "initialize":
		_ = os.WriteFile(filepath.Join(p.dir, "tool.pid"), fmt.Append(nil, os.Getpid()), 0o600)
		result = object{"protocolVersion": r.Params.ProtocolVersion, "capabilities": object{"tools": object{}},
			"serverInfo": object{"name": "apptest", "version": "1"}}
		if p.Mode != "mcp" {
			result["_meta"] = object{"postrider/app": object{"version": 1, "files": p.files, "app_version": p.AppVersion,
				"agents": p.Agents, "subscriptions": p.Subscriptions, "schedules": p.Schedules, "warnings": p.Warnings}}
		}
	case "tools/list":
		tools := []object{}
		for _, t := range p.Tools {
			tools = append(tools, object{"name": t.Name, "description": "Performs " + t.Name + ".",
				"inputSchema": object{"type": "object", "properties": object{"wait": object{"type": "string"}}},
				"_meta": object{"postrider/approve": t.Approve, "postrider/idempotent": t.Idempotent,
					"postrider/concurrency": t.Concurrency, "postrider/user_approval": t.UserApproval,
					"postrider/timeout_ms": t.TimeoutMS}})
		}
		result["tools"] = tools
	case "tools/call":
		result = p.call(r.Params.Name, r.Params.Arguments, r.Params.Meta)
	}
	p.write(object{"jsonrpc": "2.0", "id": r.ID, "result": result})
}

func (p *program) call(name string, a Args, meta json.RawMessage) object {
	p.record("meta.log", string(meta))
	p.record("calls.log", "start "+name+" "+p.Version)
	defer p.record("calls.log", "end "+name+" "+p.Version)
	for a.Wait != "" && !p.exists(a.Wait) {
		<-time.After(5 * time.Millisecond)
	}

	text := func(s string) []object { return []object{{"type": "text", "text": s}} }
	switch {
	case a.Fail != "":
		return object{"isError": true, "content": text(a.Fail)}
	case a.Raise != "" && (a.Unless == "" || !p.exists(a.Unless)):
		return object{"isError": true, "content": text(a.Raise + "\nTraceback:\n  in " + name),
			"_meta": object{"postrider/uncertain": true}}
	case a.Env != "":
		a.Result, _ = json.Marshal(os.Getenv(a.Env))
	case a.Result == nil:
		a.Result, _ = json.Marshal(p.Version)
	}
	return object{"content": text(string(a.Result)), "_meta": object{"postrider/json": true}}
}

func (p *program) exists(name string) bool {
	_, err := os.Stat(filepath.Join(p.dir, name))
	return err == nil
}

func (p *program) record(name, line string) {
	if f, err := os.OpenFile(filepath.Join(p.dir, name), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600); err == nil {
		_, _ = fmt.Fprintln(f, line)
		_ = f.Close()
	}
}
