package main

import (
	"net/http"
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/cli/command"
)

func TestServeInjectsChaosAndPrintsItsSeed(t *testing.T) {
	for _, more := range []string{"", " -advertise 127.0.0.1", " -flush sync", " -strict"} {
		s := served(t, append(split("-chaos random:duplicate,disconnect -http 127.0.0.1:0 -http-write -topic T"+more), freePorts...)...)
		require.Len(t, s.ready, 3)
		status, body := fetch(t, s, "POST", sendPath, "")
		require.Equal(t, http.StatusOK, status, body)
		_, body = fetch(t, s, "GET", "/api/chaos", "")
		assert.Contains(t, body, `"kind":"duplicate"`)
		setting := regexp.MustCompile(`\d+:duplicate,disconnect`).FindString(body)
		assert.Contains(t, s.stop(), "pocketmq serve: chaos is on; repeat this run with -chaos "+setting+"\n")
	}
}

func TestServeChecksChaosBeforeItStarts(t *testing.T) {
	inDir(t, map[string]string{"conf": "listenPort=0\n#---\nlistenPort=0\nstorePathRootDir=data"})
	for args, want := range map[string]string{
		"seven":            "the seed must be a whole number",
		"7:dup":            `unknown kind "dup"; use duplicate,`,
		"7 -dir data":      "remove -dir",
		"7 -c conf":        "remove the key, or add -local",
		"7 -n 127.0.0.1:1": "-chaos needs a whole cluster in this process, but it runs no name server",
	} {
		got := call(t, "", split("serve -chaos "+args)...)
		assert.Equal(t, runResult{code: command.ExitUsage, err: got.err}, got, args)
		assert.Contains(t, got.err, want)
	}
	assert.Contains(t, served(t, split("-chaos 7 -c conf -local")...).stop(), "chaos is on")
	assert.NoDirExists(t, "data")

	want := call(t, "", split("serve -print-config")...)
	want.err = "pocketmq serve: config files have no key for chaos: add -chaos 7 when you serve this one\n"
	assert.Equal(t, want, call(t, "", split("serve -print-config -chaos 7")...))
	assert.Empty(t, call(t, "", split("serve -print-config -chaos off -dir data")...).err)
}
