package tool

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	"github.com/modelcontextprotocol/go-sdk/mcp"

	"postrider/agent"
	"postrider/internal/glob"
)

const maxPages = 1000

// hasTool reports whether the server lists exactly this name. A server need not announce new tools, so an unknown name
// refreshes the list.
func (c *session) hasTool(ctx context.Context, name string) (bool, error) {
	for _, refresh := range []bool{false, true} {
		tools, err := c.listTools(ctx, refresh)
		if err != nil {
			return false, err
		}
		if slices.ContainsFunc(tools, func(t agent.ToolInfo) bool { return t.Name == name }) {
			return true, nil
		}
	}
	return false, nil
}

// listTools returns a copy of the cached list, which it reads again if it is stale or refresh is set.
func (c *session) listTools(ctx context.Context, refresh bool) ([]agent.ToolInfo, error) {
	select {
	case c.listing <- struct{}{}:
		defer func() { <-c.listing }()
	case <-ctx.Done():
		return nil, fmt.Errorf("list the tools: %w", context.Cause(ctx))
	}
	if stale := c.stale.Swap(false); stale || refresh { // cleared first, so that a change during the request is not lost
		tools, err := c.fetchTools(ctx)
		if err != nil {
			if stale {
				c.stale.Store(true)
			}
			err = fmt.Errorf("list the tools: %w", err)
			if ctx.Err() == nil {
				c.server.end(c, err)
			}
			return nil, err
		}
		c.tools = tools
	}
	return slices.Clone(c.tools), nil
}

func (c *session) listPage(cursor string) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := c.client.ListTools(ctx, &mcp.ListToolsParams{Cursor: cursor})
		return err
	}
}

// fetchTools reads all pages. It decodes each tool separately, so that an odd one does not hide the others.
func (c *session) fetchTools(ctx context.Context) ([]agent.ToolInfo, error) {
	s := c.server
	var tools []agent.ToolInfo
	seen := map[string]bool{}
	var cursor string
	var size int
	for range maxPages {
		_, reply, err := c.request(ctx, methodList, c.listPage(cursor))
		switch {
		case err != nil:
			return nil, err
		case errors.Is(reply.Error, &jsonrpc.Error{Code: jsonrpc.CodeMethodNotFound}):
			return nil, nil // the server has only resources or prompts
		case reply.Error != nil:
			return nil, replyError(reply.Error)
		}
		if size += len(reply.Result); size > s.maxFrame {
			return nil, errOversized
		}
		var page struct {
			Tools      []json.RawMessage `json:"tools"`
			NextCursor string            `json:"nextCursor"`
		}
		if json.Unmarshal(reply.Result, &page) != nil {
			return nil, errors.New("the reply is not a list of tools")
		}
		if s.app != nil { // package app decodes them, strictly
			s.app.Tools, page.Tools = append(s.app.Tools, page.Tools...), nil
		}
		for _, raw := range page.Tools {
			t := decodeTool(raw)
			switch {
			case t.Name == "":
				s.log.Warn("ignoring an MCP tool without a name")
			case !seen[t.Name] && (s.include == nil || glob.Match(s.include, t.Name)) && !glob.Match(s.exclude, t.Name):
				seen[t.Name] = true
				t.Name = s.name + "." + t.Name
				tools = append(tools, t)
			}
		}
		if page.NextCursor == "" || page.NextCursor == cursor {
			return tools, nil
		}
		cursor = page.NextCursor
	}
	return nil, fmt.Errorf("the list has more than %d pages", maxPages)
}

// decodeTool keeps the fields that have the right type.
func decodeTool(raw json.RawMessage) agent.ToolInfo {
	var t struct {
		Name        string          `json:"name"`
		Description string          `json:"description"`
		Schema      json.RawMessage `json:"inputSchema"`
	}
	_ = json.Unmarshal(raw, &t) // it continues after a field of another type
	if !bytes.HasPrefix(t.Schema, []byte("{")) {
		t.Schema = nil
	}
	return agent.ToolInfo(t)
}
