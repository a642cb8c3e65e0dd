package tool

import (
	"postrider/internal/host/endpoint"
)

// DescribeSetup returns the tool's kind, and its command without secrets.
func (t *execTool) DescribeSetup() (kind, source string) { return "exec", t.source }

// DescribeSetup returns the tool's kind, and its URL without secrets.
func (t *httpTool) DescribeSetup() (kind, source string) { return "http", endpoint.Describe(t.url) }

// DescribeSetup returns the server's kind, and its command or URL without secrets.
func (s *server) DescribeSetup() (kind, source string) { return "mcp", s.source }

// DescribeServer returns what is known without contacting the server: its last list of tools, which is nil until there is
// one, and why it cannot be used.
func (s *server) DescribeServer() (tools []string, failure error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.listed, s.failure
}

// noteList keeps the names of a list for DescribeServer. A server that has listed its tools works.
func (s *server) noteList(list toolList) {
	names := make([]string, len(list.tools))
	for i, t := range list.tools {
		names[i] = t.Name
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.listed, s.failure = names, nil
}
