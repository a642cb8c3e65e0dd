package compat

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"postrider/internal/test/released"
)

// The OpenAPI document has the parameters, and the optional keys that no response in the other tests has. The tests of
// package adminapi check it against the server.
func TestPinOpenAPI(t *testing.T) {
	t.Parallel()
	p := current(t, t.TempDir()).start("serve --no-relay --node n1 --agent a=go:counter")
	_, text := p.request("GET /openapi.json", "")
	var doc struct{ Paths, Components map[string]map[string]any }
	must(t, json.Unmarshal([]byte(text), &doc))

	var f facts
	for _, section := range []string{"schemas", "responses", "securitySchemes"} {
		f.addSchema(section, doc.Components[section])
	}
	for route, item := range doc.Paths {
		shared, _ := item["parameters"].([]any)
		for method, value := range item {
			if operation, ok := value.(map[string]any); ok {
				f.add("%s %s %s", operation["operationId"], strings.ToUpper(method), route)
				f.addOperation(operation, shared, doc.Components["parameters"])
			}
		}
	}
	released.CheckPin(t, "openapi.txt", f)
}

// addOperation describes a parameter in the same way whether it is inline, shared by the path, or a named component.
func (f *facts) addOperation(operation map[string]any, shared []any, named map[string]any) {
	id := operation["operationId"].(string)
	f.addSchema(id+" body", operation["requestBody"])
	f.addSchema(id+" response", operation["responses"])

	own, _ := operation["parameters"].([]any)
	for _, value := range slices.Concat(shared, own) {
		p := value.(map[string]any)
		if ref, ok := p["$ref"].(string); ok {
			p = named[path.Base(ref)].(map[string]any)
		}
		f.addSchema(fmt.Sprintf("%s %s %s", id, p["in"], p["name"]), p["schema"])
	}
}

func TestPinAgentSchemas(t *testing.T) {
	t.Parallel()
	var f facts
	must(t, filepath.WalkDir(filepath.Join(sourceDir(t), "docs"), func(file string, _ fs.DirEntry, err error) error {
		if name, ok := strings.CutSuffix(filepath.Base(file), ".schema.json"); ok {
			var schema any
			must(t, json.Unmarshal([]byte(readFile(t, file)), &schema))
			f.addSchema(name, schema)
		}
		return err
	}))
	released.CheckPin(t, "agent-schemas.txt", f)
}

var proseKeywords = []string{"description", "title", "example", "examples"}

// addSchema adds every constraint of a JSON schema. Arrays count as sets.
func (f *facts) addSchema(at string, schema any) {
	switch v := schema.(type) {
	case map[string]any:
		before := len(*f)
		for key, value := range v {
			if strings.HasSuffix(at, ".properties") || !slices.Contains(proseKeywords, key) {
				f.addSchema(at+"."+key, value)
			}
		}
		if len(*f) == before {
			f.add("%s any", at)
		}
	case []any:
		for _, value := range v {
			f.addSchema(at, value)
		}
	case string:
		f.add("%s %s", at, strings.TrimPrefix(v, "#/components/"))
	case float64, bool:
		f.add("%s %v", at, v)
	}
}
