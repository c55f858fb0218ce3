package console

import (
	"cmp"
	"encoding"
	"maps"
	"net/http"
	"net/http/httptest"
	"path"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
)

// object has the fields of all OpenAPI objects that the test reads.
type object struct {
	Ref                  string `yaml:"$ref"`
	Name, In, Type       string
	Enum                 []string
	Required             yaml.Node // of a schema, a list of names
	Parameters           []object
	AllOf                []object `yaml:"allOf"`
	RequestBody          *object  `yaml:"requestBody"`
	AdditionalProperties *object  `yaml:"additionalProperties"`
	Schema, Items        *object

	Responses, Content, Properties map[string]object
}

type openAPI struct {
	Paths      map[string]map[string]object
	Components map[string]map[string]object
}

func (d openAPI) resolve(o object) object {
	if o.Ref == "" {
		return o
	}
	return d.Components[path.Base(path.Dir(o.Ref))][path.Base(o.Ref)]
}

// shape returns the JSON types of a schema, in the form of shapeOf. In a response, the name
// of a field that may be absent ends with "?".
func (d openAPI) shape(o object, response bool) any {
	switch o = d.resolve(o); {
	case o.Type == "" && len(o.AllOf) == 1:
		return d.shape(o.AllOf[0], response)
	case o.Type == "array":
		return []any{d.shape(*o.Items, response)}
	case o.AdditionalProperties != nil:
		return map[string]any{"*": d.shape(*o.AdditionalProperties, response)}
	case o.Type != "object":
		return o.Type
	}
	fields := make(map[string]any)
	for _, base := range o.AllOf {
		maps.Copy(fields, d.shape(base, response).(map[string]any))
	}
	for name, field := range o.Properties {
		if response && !slices.ContainsFunc(o.Required.Content, func(n *yaml.Node) bool { return n.Value == name }) {
			name += "?"
		}
		fields[name] = d.shape(field, response)
	}
	return fields
}

func (d openAPI) body(o *object, response bool) any {
	if o == nil {
		return map[string]any{}
	}
	return d.shape(*d.resolve(*o).Content["application/json"].Schema, response)
}

func shapeOf(t reflect.Type, response bool) any {
	switch kind := t.Kind(); {
	case kind == reflect.String || t == reflect.TypeFor[[]byte]() || t.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		return "string"
	case kind == reflect.Bool:
		return "boolean"
	case kind == reflect.Int || kind == reflect.Int32 || kind == reflect.Int64:
		return "integer"
	case kind == reflect.Float64:
		return "number"
	case kind == reflect.Pointer:
		return shapeOf(t.Elem(), response)
	case kind == reflect.Slice:
		return []any{shapeOf(t.Elem(), response)}
	case kind == reflect.Map:
		return map[string]any{"*": shapeOf(t.Elem(), response)}
	}
	fields := make(map[string]any)
	for _, f := range reflect.VisibleFields(t) {
		if name, option, _ := strings.Cut(f.Tag.Get("json"), ","); f.IsExported() {
			name = cmp.Or(name, f.Name)
			if response && strings.HasPrefix(option, "omit") {
				name += "?"
			}
			fields[name] = shapeOf(f.Type, response)
		}
	}
	return fields
}

func TestOpenAPIMatchesTheRoutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := mqtest.Run(t, pocketmq.ClusterConfig{})
		c, err := New(cluster, Config{Demo: &Demo{cluster: cluster}, Metrics: http.NotFoundHandler()})
		require.NoError(t, err)
		get := func(path string) string {
			w := httptest.NewRecorder()
			c.ServeHTTP(w, httptest.NewRequest("GET", "http://localhost"+path, nil))
			return w.Body.String()
		}
		var doc openAPI
		require.NoError(t, yaml.Unmarshal([]byte(get("/openapi.yaml")), &doc))

		described, served := make(map[string]object), []string{"GET /healthz", "GET /metrics"}
		for path, methods := range doc.Paths {
			for method, op := range methods {
				described[strings.ToUpper(method)+" "+path] = op
			}
		}
		for _, r := range c.routes {
			served = append(served, r.pattern)
		}
		require.ElementsMatch(t, served, slices.Collect(maps.Keys(described)))

		wildcard, accepted := regexp.MustCompile(`\{\w+\}`), regexp.MustCompile(`unknown parameter .*: use (.*)"`)
		for _, r := range c.routes {
			op := described[r.pattern]
			assert.Equal(t, shapeOf(r.request, false), doc.body(op.RequestBody, false), "request of %s", r.pattern)
			assert.Equal(t, shapeOf(r.response, true), doc.body(new(op.Responses["200"]), true), "response of %s", r.pattern)
			assert.Equal(t, map[string]any{"error": "string"}, doc.body(new(op.Responses["default"]), true), "error of %s", r.pattern)

			var have []string
			for _, p := range op.Parameters {
				if p = doc.resolve(p); p.In == "path" {
					p.Name = "{" + p.Name + "}"
				}
				have = append(have, p.Name)
			}
			want := wildcard.FindAllString(r.pattern, -1)
			if path, ok := strings.CutPrefix(r.pattern, "GET "); ok {
				if m := accepted.FindStringSubmatch(get(wildcard.ReplaceAllString(path, "x") + "?unknown=1")); m != nil {
					want = append(want, strings.Split(m[1], ", ")...)
				}
			}
			assert.ElementsMatch(t, want, have, "parameters of %s", r.pattern)
		}
		assert.ElementsMatch(t, slices.Collect(maps.Keys(requestCodes())), doc.Components["schemas"]["FaultRequest"].Properties["request"].Enum)
	})
}
