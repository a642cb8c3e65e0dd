package adminapi

import (
	_ "embed"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"sync"

	"go.yaml.in/yaml/v3"

	"postrider/internal/web/httpapi"
)

const documentPath = "/openapi.json"

// The source of the OpenAPI document is YAML, whose anchors let operations share their parts.
var (
	//go:embed openapi.yaml
	pathsYAML string
	//go:embed openapi_schemas.yaml
	schemasYAML string
)

// document converts the source to JSON on first use.
var document = sync.OnceValues(func() ([]byte, error) {
	var doc, schemas map[string]any
	if err := yaml.Unmarshal([]byte(pathsYAML), &doc); err != nil {
		return nil, err
	}
	if err := yaml.Unmarshal([]byte(schemasYAML), &schemas); err != nil {
		return nil, err
	}
	delete(doc, "x-anchors")
	for name, schema := range schemas {
		expandObjects(schema, slices.Contains(requestSchemas, name))
	}
	doc["components"].(map[string]any)["schemas"] = schemas
	expandPatterns(doc)
	return json.Marshal(doc)
})

// requestSchemas describe bodies, in which unknown fields are refused. Responses allow further fields, so that a generated client
// keeps working when a later version adds one.
var requestSchemas = []string{
	"Reason", "Cancel", "Decision", "Rejection", "Resolution", "DropAndResume", "SkipUndo", "ResumeAll", "Selection",
	"Rewind",
}

// expandObjects expands the shorthand of openapi_schemas.yaml. A schema with properties is an object. All of them are required,
// except those that are listed under the key optional. A closed object allows no others.
func expandObjects(value any, closed bool) {
	switch v := value.(type) {
	case []any:
		for _, item := range v {
			expandObjects(item, closed)
		}
	case map[string]any:
		for _, member := range v {
			expandObjects(member, closed)
		}
		if properties, ok := v["properties"].(map[string]any); ok && v["type"] == nil {
			optional, _ := v["optional"].([]any)
			delete(v, "optional")
			required := slices.DeleteFunc(slices.Sorted(maps.Keys(properties)), func(name string) bool { return slices.Contains(optional, any(name)) })
			if v["type"], v["required"] = "object", required; closed {
				v["additionalProperties"] = false
			}
		}
	}
}

// serveDocument needs no token, because the document is the same for every process.
func serveDocument(w http.ResponseWriter, r *http.Request) *httpapi.Problem {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		return methodNotAllowed(w, http.MethodGet, http.MethodHead)
	}
	body, err := document()
	if err != nil {
		return httpapi.ProblemOf(err)
	}
	httpapi.WriteBody(w, http.StatusOK, "application/json", body)
	return nil
}
