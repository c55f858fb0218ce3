package catchup

import (
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/protocol"
)

func TestCopyResultDecidesOnRetryAndWarning(t *testing.T) {
	const late = reportPatience + time.Second
	for _, c := range []struct {
		name            string
		result          copyResult
		membership      membership
		uptime          time.Duration
		complete, warns bool
	}{
		{name: "all read", uptime: late, complete: true},
		{name: "topics postponed", result: copyResult{postponed: true}, uptime: late},
		{name: "local failure", result: copyResult{err: io.EOF}, membership: newGroup},
		{name: "first attempt fails", result: copyResult{unread: 1, err: io.EOF}, membership: newGroup, warns: true},
		{name: "source is catching up", result: copyResult{unread: 1}, membership: newGroup},
		{name: "source may be starting", result: copyResult{unread: 1, err: io.EOF}},
		{name: "source stays unread", result: copyResult{unread: 1}, uptime: late, warns: true},
	} {
		assert.Equal(t, c.complete, c.result.complete(), c.name)
		assert.Equal(t, c.warns, c.result.needsWarning(c.membership, c.uptime), c.name)
	}
}

func entryThatMissed(q protocol.Request) brokerlist.Entry {
	return brokerlist.Entry{Changes: []brokerlist.Change{brokerlist.NewChange(q, false)}}
}

func TestTopicTakesTheFirstCurrentAttributes(t *testing.T) {
	source := func(name string, a protocol.Attributes) Source {
		return Source{Name: name, Attributes: map[string]protocol.Attributes{"T": a}}
	}
	stopped, outdated := source("stopped", "old"), source("outdated", "old")
	stopped.Stopped = true
	outdated.Entry = entryThatMissed(&protocol.DeleteTopicRequest{Topic: "T"})
	for _, c := range []struct {
		name    string
		sources []Source
		want    protocol.Attributes
		read    []string
	}{
		{"first wins", []Source{source("a", "x"), source("b", "y")}, "x", []string{"a", "b"}},
		{"defaults lose to a running group", []Source{source("a", ""), source("b", "y")}, "y", []string{"a", "b"}},
		{"defaults win over a stopped group", []Source{source("a", ""), stopped}, "", []string{"a", "stopped"}},
		{"only a stopped group has it", []Source{{Name: "a"}, stopped}, "old", []string{"a", "stopped"}},
		{"an outdated group is read again", []Source{outdated, source("b", "y")}, "y", []string{"b"}},
	} {
		got, read := attributesOf("T", c.sources)
		assert.Equal(t, c.want, got, c.name)
		assert.Equal(t, c.read, read, c.name)
	}
}

func TestOutdatedConsumerGroupsAreNotCopied(t *testing.T) {
	both := []protocol.GroupConfig{{Name: "g"}, {Name: "h"}}
	missed := entryThatMissed(&protocol.DeleteGroupRequest{Group: "g"})
	for _, c := range []struct {
		name        string
		entry       brokerlist.Entry
		changedHere map[string]bool
		want        []protocol.GroupConfig
		read        []string
	}{
		{"current", brokerlist.Entry{}, nil, both, []string{"a"}},
		{"the source has missed a change", missed, nil, both[1:], nil},
		{"this broker has that change", missed, map[string]bool{"g": true}, both[1:], []string{"a"}},
	} {
		got, read := groupsOf([]Source{{Name: "a", Entry: c.entry, Groups: both}}, c.changedHere)
		assert.Equal(t, c.want, got, c.name)
		assert.Equal(t, c.read, read, c.name)
	}
}
