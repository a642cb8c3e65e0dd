package tool

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	"github.com/modelcontextprotocol/go-sdk/mcp"

	"postrider/agent"
	"postrider/internal/glob"
	"postrider/internal/retry"
)

const (
	maxPages = 1000

	// defaultListAge applies to a server that sends no ttlMs.
	defaultListAge = time.Minute

	maxListAge = 24 * time.Hour
)

// toolList is a server's list of tools. It is never changed once it is complete.
type toolList struct {
	tools    []agent.ToolInfo
	unusable map[string]string // why the node cannot call a tool that the server lists, by its name
	expires  time.Time
}

func (l toolList) has(name string) bool {
	return slices.ContainsFunc(l.tools, func(t agent.ToolInfo) bool { return t.Name == name })
}

// freshness says when listTools reads the list, besides after a change that the server has announced.
type freshness int

const (
	anyAge    freshness = iota // enough for a call, which needs only the name
	unexpired                  // needed for the schemas
	readAgain
)

// findTool returns a list that has exactly this name, if the server has such a tool. A server need not announce new tools, so
// an unknown name refreshes the list.
func (c *session) findTool(ctx context.Context, name string) (toolList, error) {
	list, err := c.listTools(ctx, anyAge)
	if err != nil || list.has(name) {
		return list, err
	}
	return c.listTools(ctx, readAgain)
}

// listTools returns the cached list, after reading it again if necessary.
func (c *session) listTools(ctx context.Context, want freshness) (toolList, error) {
	select {
	case c.listing <- struct{}{}:
		defer func() { <-c.listing }()
	case <-ctx.Done():
		return toolList{}, fmt.Errorf("list the tools: %w", context.Cause(ctx))
	}

	// The flags are cleared first, so that a change during the request is not lost.
	switch stale := c.stale.Swap(false); {
	case stale || want == readAgain:
		c.suspect.Store(false)
		if err := c.readList(ctx); err != nil {
			if stale {
				c.stale.Store(true)
			}
			if ctx.Err() == nil {
				c.endIfLost(err)
			}
			return toolList{}, err
		}
	case want == unexpired && (c.suspect.Swap(false) || !time.Now().Before(c.list.expires)):
		if err := c.renewList(ctx); err != nil {
			return toolList{}, err
		}
	}
	return c.list, nil
}

// renewList reads a list that has expired. If the server is busy or unreachable, the old list serves a little longer, because
// it is most likely still right. There is an error only if the session or ctx has ended.
func (c *session) renewList(ctx context.Context) error {
	s := c.server
	limited, cancel := context.WithTimeoutCause(ctx, 2*s.pingTimeout, errSilent)
	defer cancel()

	err := c.readList(limited)
	if err == nil {
		return nil
	}
	if ctx.Err() != nil { // the caller has given up, which says nothing about the server
		c.suspect.Store(true)
		return err
	}
	if _, isStatus := errors.AsType[*statusError](err); isStatus {
		c.endIfLost(err)
	}
	if retry.Closed(c.ended) {
		return err
	}

	s.log.Warn("cannot renew the list of an MCP server's tools; using the previous one", "err", s.describe(err))
	c.suspect.Store(false)
	c.list.expires = time.Now().Add(s.backoff.Max)
	return nil
}

// suspectSchema lets the list expire after a failed call, whose arguments may have followed an old schema.
func (c *session) suspectSchema(err error) {
	if _, isOutage := errors.AsType[*agent.OutageError](err); err != nil && !isOutage {
		c.suspect.Store(true)
	}
}

// readList replaces the cached list.
func (c *session) readList(ctx context.Context) error {
	list, err := c.fetchTools(ctx)
	if err != nil {
		return fmt.Errorf("list the tools: %w", err)
	}

	for name, reason := range list.unusable {
		if c.list.unusable[name] == "" {
			c.server.log.Warn("hiding an MCP tool that cannot be called", "tool", name, "reason", reason)
		}
	}
	c.list = list
	c.server.noteList(list)
	return nil
}

func (c *session) listFirstPage(ctx context.Context) error {
	_, err := c.client.ListTools(ctx, &mcp.ListToolsParams{})
	return err
}

// fetchTools reads all pages. It decodes each tool separately, so that an odd one does not hide the others.
func (c *session) fetchTools(ctx context.Context) (toolList, error) {
	s := c.server
	list := toolList{unusable: map[string]string{}, expires: time.Now().Add(maxListAge)}
	seen := map[string]bool{}
	var cursor string
	var size int
	for range maxPages {
		page, err := c.fetchPage(ctx, cursor)
		if err != nil {
			return toolList{}, err
		}
		if size += page.size; size > s.maxFrame {
			return toolList{}, errOversized
		}
		if expires := time.Now().Add(c.lifetime(page.TTL)); expires.Before(list.expires) {
			list.expires = expires
		}

		if s.app != nil { // package app decodes them, strictly
			s.app.Tools, page.Tools = append(s.app.Tools, page.Tools...), nil
		}
		for _, raw := range page.Tools {
			t, needsTask := decodeTool(raw)
			name := t.Name
			t.Name = s.name + "." + name
			switch {
			case name == "":
				s.log.Warn("ignoring an MCP tool without a name")
			case seen[name], s.include != nil && !glob.Match(s.include, name), glob.Match(s.exclude, name):
			case needsTask:
				list.unusable[t.Name] = "it runs only as an MCP task, which is not supported"
			case page.valid != nil && !page.valid[name]:
				list.unusable[t.Name] = "its schema has an invalid x-mcp-header"
			default:
				list.tools = append(list.tools, t)
			}
			seen[name] = true
		}

		if page.NextCursor == "" || page.NextCursor == cursor {
			return list, nil
		}
		cursor = page.NextCursor
	}
	return toolList{}, fmt.Errorf("the list has more than %d pages", maxPages)
}

// toolPage is one reply to tools/list.
type toolPage struct {
	Tools      []json.RawMessage `json:"tools"`
	NextCursor string            `json:"nextCursor"`
	TTL        any               `json:"ttlMs"`

	size  int
	valid map[string]bool // the tools for whose calls the SDK can build the headers; nil: all
}

// lifetime returns how long a page with the given ttlMs is fresh. Zero is the default of the servers' SDKs. It would mean a
// download for each use, which is needless while a process or a session announces its changes.
func (c *session) lifetime(ttl any) time.Duration {
	offers := c.client.InitializeResult().Capabilities
	announces := offers != nil && offers.Tools != nil && offers.Tools.ListChanged && (c.child != nil || c.client.ID() != "")

	ms, ok := ttl.(float64)
	if !ok || ms <= 0 && announces {
		return defaultListAge
	}
	return time.Duration(min(max(ms, 0), float64(maxListAge.Milliseconds()))) * time.Millisecond
}

func (c *session) fetchPage(ctx context.Context, cursor string) (page toolPage, err error) {
	var decoded *mcp.ListToolsResult
	_, reply, err := c.request(ctx, methodList, func(ctx context.Context) (err error) {
		decoded, err = c.client.ListTools(ctx, &mcp.ListToolsParams{Cursor: cursor})
		return err
	})
	switch {
	case err != nil:
		return page, err
	case errors.Is(reply.Error, &jsonrpc.Error{Code: jsonrpc.CodeMethodNotFound}):
		return page, nil // the server has only resources or prompts
	case reply.Error != nil:
		return page, replyError(reply.Error)
	case json.Unmarshal(reply.Result, &page) != nil:
		return page, errors.New("the reply is not a list of tools")
	}

	page.size = len(reply.Result)
	if decoded != nil && c.child == nil && c.client.InitializeResult().ProtocolVersion > handshakeVersion {
		page.valid = map[string]bool{}
		for _, t := range decoded.Tools {
			page.valid[t.Name] = true
		}
	}
	return page, nil
}

// decodeTool keeps the fields that have the right type.
func decodeTool(raw json.RawMessage) (_ agent.ToolInfo, needsTask bool) {
	var t struct {
		Name        string          `json:"name"`
		Description string          `json:"description"`
		Schema      json.RawMessage `json:"inputSchema"`
		Execution   struct {
			TaskSupport string `json:"taskSupport"`
		} `json:"execution"`
	}
	_ = json.Unmarshal(raw, &t) // it continues after a field of another type
	if !bytes.HasPrefix(t.Schema, []byte("{")) {
		t.Schema = nil
	}
	return agent.ToolInfo{Name: t.Name, Description: t.Description, Schema: t.Schema}, t.Execution.TaskSupport == "required"
}
