package main

// These tests run with the program of docs/jobs.md and all of its snippets.

import (
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
)

func TestOnlySelectedDeadJobsAreDeleted(t *testing.T) {
	ctx := t.Context()
	db := openDB(t.TempDir() + "/app.db")
	defer db.Close()
	c := mqtest.Run(t, pocketmq.ClusterConfig{Groups: brokers()})
	defer startJobs(ctx, c, db).Close()
	for range 2 {
		mqtest.Publish(t, c, &pocketmq.Message{Topic: "jobs", Tag: "welcome", Body: []byte("no JSON")})
	}
	mqtest.WaitConsumed(t, c, "workers")
	dead, err := c.Admin().Jobs(ctx, "workers", pocketmq.JobDead, 0)
	require.NoError(t, err)
	require.Len(t, dead, 2)
	status := func() string {
		var page strings.Builder
		require.NoError(t, writeStatus(ctx, &page, c.Admin()))
		return page.String()
	}

	require.NoError(t, deleteDead(httptest.NewRequest("POST", "/", nil), c.Admin()))
	assert.Contains(t, status(), "Dead:2")
	require.NoError(t, deleteDead(httptest.NewRequest("POST", "/?id="+dead[0].MsgID, nil), c.Admin()))
	assert.Contains(t, status(), "Dead:1")
	assert.Contains(t, status(), dead[1].MsgID)
}

func TestTwoStartsLeaveOneReportForEachDay(t *testing.T) {
	ctx := t.Context()
	db := openDB(t.TempDir() + "/app.db")
	defer db.Close()
	c := mqtest.Run(t, pocketmq.ClusterConfig{Groups: brokers()})
	relay := startJobs(ctx, c, db)
	defer relay.Close()
	startReports(ctx, c, db)
	startReports(ctx, c, db)
	require.NoError(t, relay.Flush(ctx))
	var reports, days int64
	for range 3 {
		mqtest.FastForward(t, c, 7*24*time.Hour)
		mqtest.WaitConsumed(t, c, "reports")
		require.NoError(t, relay.Flush(ctx))
	}
	err := db.QueryRow(`SELECT count(*), (max(due) - min(due)) / 86400 + 1 FROM reports`).Scan(&reports, &days)
	require.NoError(t, err)
	assert.GreaterOrEqual(t, reports, int64(3), "the relay may also send during a fast-forward")
	assert.Equal(t, days, reports)
}

func TestOneJobIsShownAndCancelled(t *testing.T) {
	ctx := t.Context()
	db := openDB(t.TempDir() + "/app.db")
	defer db.Close()
	c := mqtest.Run(t, pocketmq.ClusterConfig{Groups: brokers()})
	defer startJobs(ctx, c, db).Close()
	mqtest.Publish(t, c, &pocketmq.Message{Topic: "jobs", Keys: []string{"bob"}, Body: []byte("{}"), Delay: time.Hour})
	page := func() string {
		var page strings.Builder
		require.NoError(t, writeJob(ctx, &page, c.Admin(), "bob"))
		return page.String()
	}

	assert.Regexp(t, "^scheduled 0 ", page())
	require.NoError(t, cancelJobs(ctx, c.Admin(), "bob"))
	assert.Empty(t, page())
}
