// Package tool provides the tools that the command line configures: programs, web services and MCP servers.
//
// No tool repeats a call by itself. Each returns an *agent.OutageError only if the call has certainly not started, or if the
// call is idempotent. It returns an *errcode.FailedError or an *agent.FinalError only if the call was refused, or the tool
// says that it has had no effect. Any other error leaves the outcome unknown. docs/reference/calls.md has the rules.
package tool

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"regexp"
	"strings"

	"postrider/agent"
	"postrider/internal/errcode"
	"postrider/internal/host/agenthost"
	"postrider/internal/host/endpoint"
	"postrider/internal/host/subprocess"
	"postrider/internal/retry"
)

const defaultMaxResult = 1 << 20

// Options describe a node's tools.
type Options struct {
	Specs      []string             // each is NAME=KIND:SPEC
	Headers    endpoint.HeaderRules // applies only to HTTP tools
	MCPConfigs []string             // files with mcpServers
	MaxResult  int                  // bytes of one result; 0: 1 MiB
	HiddenEnv  []string             // environment variables that no program inherits
	Logger     *slog.Logger

	// LogExceptions logs the text of an exception in an app's tool. That is for development, because it may hold a secret.
	LogExceptions bool

	// Dir is the directory for large results and for the process groups of calls. It is created when it is first needed.
	// Without it, results go to the system's temporary directory, and a retry may overlap an earlier attempt.
	Dir string

	// The following fields are shared by all tools.
	spooler  *spooler
	throttle *retry.Throttle
	groups   *groupFiles
}

// Share returns the options with their defaults. All tools that are created from the result share the memory for their
// output and the files in Dir.
func (o Options) Share() Options {
	if o.groups == nil {
		o.MaxResult = cmp.Or(max(o.MaxResult, 0), defaultMaxResult)
		o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler)).With("component", "tool")
		o.spooler, o.groups = &spooler{dir: o.Dir, log: o.Logger}, newGroupFiles(o.Dir)
		o.throttle = &retry.Throttle{}
	}
	return o
}

// SurvivingGroup is the method of that name of every tool with processes. o must come from Share.
func (o Options) SurvivingGroup(key string) (int, error) { return o.groups.SurvivingGroup(key) }

// StopSurvivors is the method of that name of every tool with processes. o must come from Share.
func (o Options) StopSurvivors(ctx context.Context, key string, mayFinish bool) error {
	return o.groups.StopSurvivors(ctx, key, mayFinish)
}

// ServerNames returns the names of the servers in MCPConfigs. Load reports the problems of those files.
func (o Options) ServerNames() (names []string) {
	for _, file := range o.MCPConfigs {
		for _, c := range readConfig(file, os.LookupEnv, func(error, bool) {}) {
			names = append(names, c.name)
		}
	}
	return names
}

// Checker is implemented by every tool of this package. Check tests the tool without calling it, and describes what it found.
type Checker interface {
	Check(ctx context.Context) (string, error)
}

// Problem is a mistake in the configuration.
type Problem struct {
	Subject string // "tool NAME" or "mcp-config"
	Err     error
	Warning bool // the tools can be used nevertheless
}

// Load creates the tools and logs the warnings. It starts no process and opens no connection. Its error wraps
// subprocess.ErrNoProgram or subprocess.ErrNoInterpreter if it can tell that the program of an exec tool cannot be run.
func Load(o Options) (agent.Tools, error) {
	o = o.Share()
	tools, problems := Inspect(o)
	for _, p := range problems {
		if !p.Warning {
			return nil, fmt.Errorf("%s: %w", p.Subject, p.Err)
		}
	}
	for _, p := range problems {
		o.Logger.Warn("problem in the MCP configuration", "err", p.Err)
	}
	for _, t := range tools {
		if s, ok := t.(*server); ok && s.httpClient == nil {
			if _, err := s.program(s.env); err != nil {
				s.failure = err
				s.log.Warn("cannot start an MCP server; its calls will wait", "err", s.position+": "+s.describe(err))
			}
		}
	}
	return tools, nil
}

// Inspect is like Load, but continues after a problem. It returns the tools that it could create.
func Inspect(o Options) (tools agent.Tools, problems []Problem) {
	o = o.Share()
	tools = agent.Tools{}
	for _, spec := range o.Specs {
		name, t, err := parseSpec(spec, o)
		if err == nil && tools[name] != nil {
			err = errors.New("the name is used twice")
		}
		if err != nil {
			problems = append(problems, Problem{Subject: strings.TrimSpace("tool " + name), Err: err})
			continue
		}
		tools[name] = t
	}

	defined := map[string]string{} // server name → position
	report := func(err error, warning bool) { problems = append(problems, Problem{"mcp-config", err, warning}) }
	for _, file := range o.MCPConfigs {
		for _, c := range readConfig(file, os.LookupEnv, report) {
			if first, ok := defined[c.name]; ok {
				report(fmt.Errorf("%s: server %s is already defined at %s", c.position, c.name, first), false)
				continue
			}
			defined[c.name] = c.position
			tools[c.name+".*"] = newServer(c, o)
		}
	}
	return tools, problems
}

var validName = regexp.MustCompile(`^[A-Za-z0-9_-]{1,64}$`)

// parseSpec creates the tool for a value of the --tool flag. Its errors quote neither a command nor a URL, which may
// contain secrets.
func parseSpec(s string, o Options) (name string, t agent.Tool, err error) {
	const want = "want NAME=exec:COMMAND or NAME=http:URL, such as pay=exec:./pay.sh"
	name, rest, ok := strings.Cut(s, "=")
	if !ok || strings.Contains(name, ":") {
		return "", nil, errors.New("the name is missing; " + want)
	}
	if !validName.MatchString(name) {
		return "", nil, fmt.Errorf("name %q must be 1 to 64 characters from A-Z a-z 0-9 _ -", name)
	}

	kindName, spec, _ := strings.Cut(rest, ":")
	if scheme := strings.ToLower(kindName); (scheme == "http" || scheme == "https") && strings.HasPrefix(spec, "//") {
		kindName, spec = "http", rest
	}
	spec = strings.TrimSpace(spec)

	switch {
	case spec == "" || !validName.MatchString(kindName):
		return name, nil, errors.New(want)
	case kindName == "exec":
		_, err := subprocess.CheckCommand(spec)
		return name, &execTool{
			groupFiles: o.groups, spooler: o.spooler, command: spec, source: agenthost.DescribeCommand(spec),
			maxResult: o.MaxResult, hiddenEnv: o.HiddenEnv,
		}, err
	case kindName == "http":
		u, err := endpoint.Parse(spec)
		if err != nil {
			return name, nil, err
		}
		client := newHTTPClient(u)
		client.extra = o.Headers.For(name)
		return name, &httpTool{httpClient: client, spooler: o.spooler, maxResult: o.MaxResult}, nil
	}
	return name, nil, fmt.Errorf("unknown kind %q; must be exec or http, and MCP servers are given with --mcp-config", kindName)
}

func outage(err error) error { return &agent.OutageError{Err: err} }

func failedf(format string, args ...any) error { return failed(false, fmt.Errorf(format, args...)) }

// failed returns err as a certain failure of this attempt. With final, that holds for all attempts of the call.
func failed(final bool, err error) error {
	if final {
		return &agent.FinalError{Err: err}
	}
	return &errcode.FailedError{Err: err}
}

// uncertainWith returns an unknown outcome with the tool's own output, which may be confidential. Only an operator sees more
// than the first line.
func uncertainWith(summary, detail string) error {
	return uncertainf("%s", strings.TrimSpace(summary+"\n"+detail))
}

func uncertainf(format string, args ...any) error {
	return &agent.UncertainError{Err: fmt.Errorf(format, args...)}
}
