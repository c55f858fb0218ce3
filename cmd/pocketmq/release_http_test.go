package main

// The probes of the console's API, and of the names that monitoring uses.

import (
	"errors"
	"go/scanner"
	"go/token"
	"io"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

// request sends "METHOD PATH [BODY]", with id in place of ID.
func (p *probe) request(base, route, id string) (name, body string, status int) {
	words := append(strings.Fields(route), "")
	req, err := http.NewRequestWithContext(p.t.Context(), words[0], base+strings.Replace(words[1], "ID", id, 1), strings.NewReader(words[2]))
	require.NoError(p.t, err)
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	require.NoError(p.t, err)
	data, err := io.ReadAll(resp.Body)
	require.NoError(p.t, errors.Join(err, resp.Body.Close()))
	return words[0] + " " + words[1], string(data), resp.StatusCode
}

func (p *probe) routes(base, id string) {
	for _, route := range []string{
		"GET /", "GET /healthz", "POST /api/topics/orders/messages {\"body\":\"later\",\"delay\":\"1h\"}",
		"GET /api/overview", "GET /api/topics/orders", "GET /api/topics/orders/messages", "GET /api/messages/ID",
		"GET /api/groups/billing", "GET /api/groups/billing/dead-letters", "GET /api/scheduled", "GET /api/events", "GET /metrics",
		"POST /api/dead-letters/ID/resend", "POST /api/groups/billing/reset {\"topic\":\"orders\",\"to\":\"last\"}", "POST /api/fast-forward {\"duration\":\"1s\"}",
		"POST /api/brokers/broker-a/1/delay {\"duration\":\"0s\"}", "POST /api/brokers/broker-a/1/resume", "POST /api/nameservers/0/resume", "GET /api/unknown",
	} {
		name, body, status := p.request(base, route, id)
		p.add("%s: status %d", name, status)
		switch {
		case name == "GET /metrics":
			for _, m := range regexp.MustCompile(`(?m)^((?:rocketmq|pocketmq)_\w+)(\{.*\})? `).FindAllStringSubmatch(body, -1) {
				p.add("metric %s%s", m[1], regexp.MustCompile(`="[^"]*"`).ReplaceAllString(m[2], ""))
			}
		case strings.Contains(name, " /api/") && name != "GET /api/events": // its fields depend on timing
			p.jsonFields(name, body)
		}
	}
}

// testAPI calls the routes that routes leaves out. openAPI records their fields.
func (p *probe) testAPI(base, id string) {
	for _, route := range []string{
		"GET /openapi.yaml", "GET /api/transactions", "GET /api/messages/ID/groups", "GET /api/messages/ID/trace",
		"GET /api/topics/orders/settings", "GET /api/topics/orders/all-messages?atLeast=1", "GET /api/brokers/broker-a/0/settings",
		"GET /api/groups", "GET /api/groups/billing/all-dead-letters?atLeast=1", "GET /api/groups/watch/consumed",
		"POST /api/topics/extra/create", `POST /api/topics/extra/update {"queues":9}`, "POST /api/topics/extra/delete",
		"POST /api/groups/extra/create", `POST /api/groups/extra/update {"maxRetries":3}`, "POST /api/groups/extra/delete",
		`POST /api/faults {"request":"ack"}`, "GET /api/faults", "GET /api/faults/1", "POST /api/faults/1/remove",
		"POST /api/links/heal-all", "POST /api/reset",
	} {
		name, _, status := p.request(base, route, id)
		p.add("%s: status %d", name, status)
	}
}

// demo records the ready lines of the demo, and the routes that only it has.
func (p *probe) demo() {
	demo := startProgram(p.t, p.program, p.env, "demo", "-http", "127.0.0.1:0", "-grpc", "127.0.0.1:0")
	base := ""
	for base == "" {
		words := strings.Fields(demo.line())
		p.add("demo: a line starts with %s", words[0])
		if words[0] == "http" {
			base = "http://" + words[1]
		}
	}
	// A malformed body is refused by the route, so it starts nothing.
	for _, route := range []string{
		"GET /api/lessons", "POST /api/groups/g/add-consumer {", "POST /api/groups/g/remove-consumer {",
		"POST /api/lessons/l/start {", "POST /api/lesson-runs/r/steps/1 {", "POST /api/lesson-runs/r/stop {",
	} {
		name, _, status := p.request(base, route, "")
		p.add("demo: %s: status %d", name, status)
	}
	p.openAPI(base)
	p.add("demo: exit code %d after SIGINT", demo.end(os.Interrupt))
}

// apiNode has the fields of all OpenAPI objects that the probe reads.
type apiNode struct {
	Ref                            string `yaml:"$ref"`
	Name, In, Type                 string
	Enum                           []string
	Parameters                     []apiNode
	AllOf                          []apiNode `yaml:"allOf"`
	RequestBody                    *apiNode  `yaml:"requestBody"`
	AdditionalProperties           *apiNode  `yaml:"additionalProperties"`
	Schema, Items                  *apiNode
	Responses, Content, Properties map[string]apiNode
}

// openAPI records every route with its parameters and fields. The console's tests check the
// document against the handlers.
func (p *probe) openAPI(base string) {
	var doc struct{ Paths, Components map[string]map[string]apiNode }
	_, text, _ := p.request(base, "GET /openapi.yaml", "")
	require.NoError(p.t, yaml.Unmarshal([]byte(text), &doc))
	var walk func(at string, n *apiNode)
	walk = func(at string, n *apiNode) {
		if n == nil {
			return
		}
		if n.Ref != "" {
			walk(at, new(doc.Components[path.Base(path.Dir(n.Ref))][path.Base(n.Ref)]))
		}
		if n.In != "" {
			at += " " + n.In + " " + n.Name
		}
		if n.Type != "" && n.Type != "object" && n.Type != "array" {
			p.add("%s is %s", at, n.Type)
		}
		for _, value := range n.Enum {
			p.add("%s may be %s", at, value)
		}
		for _, part := range append(n.Parameters, n.AllOf...) {
			walk(at, &part)
		}
		for _, content := range n.Content {
			walk(at, &content)
		}
		for name, field := range n.Properties {
			walk(at+"."+name, &field)
		}
		if success, ok := n.Responses["200"]; ok {
			walk(at+" response ", &success)
		}
		walk(at+" request ", n.RequestBody)
		walk(at+".*", n.AdditionalProperties)
		walk(at+"[]", n.Items)
		walk(at, n.Schema)
	}
	for route, methods := range doc.Paths {
		for method, operation := range methods {
			name := "openapi " + strings.ToUpper(method) + " " + route + ":"
			p.add("%s route", name)
			walk(name, &operation)
		}
	}
}

// telemetry records the metrics, labels and span attributes that a source tree names. The command
// shows only some: it has no client metrics and no spans.
func (p *probe) telemetry(tree string) {
	name := regexp.MustCompile(`^"[a-z]+([_.][a-z0-9]+)+"$`)
	for _, pkg := range []string{"prometheus", "otel"} {
		files, err := filepath.Glob(filepath.Join(tree, "contrib", pkg, "*.go"))
		require.NoError(p.t, err)
		for _, file := range files {
			if strings.HasSuffix(file, "_test.go") {
				continue
			}
			text, err := os.ReadFile(file)
			require.NoError(p.t, err)
			var s scanner.Scanner
			s.Init(token.NewFileSet().AddFile(file, -1, len(text)), text, nil, 0)
			for _, kind, literal := s.Scan(); kind != token.EOF; _, kind, literal = s.Scan() {
				if name.MatchString(literal) {
					p.add("contrib/%s: name %s", pkg, literal)
				}
			}
		}
	}
}
