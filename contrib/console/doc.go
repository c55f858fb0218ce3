// Package console serves a web console and a JSON API for a pocketmq.Cluster.
//
//	h, err := console.New(cluster, console.Config{})
//	mux.Handle("/mq/", http.StripPrefix("/mq", h))
//
// The page and its assets are embedded. The console is read-only unless
// Config.AllowChanges is set. docs/console.md describes the API, and the
// handler serves its OpenAPI file at /openapi.yaml.
package console
