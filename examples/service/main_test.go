package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
)

// start runs the service on a cluster that ends with the test.
func start(t *testing.T) (*service, *pocketmq.Cluster) {
	cfg := clusterConfig("")
	cfg.Logger = nil // mqtest shows the log of a failed test
	c := mqtest.Run(t, cfg)
	s, err := startService(t.Context(), c)
	require.NoError(t, err)
	return s, c
}

// post places an order and returns the HTTP status.
func post(s *service, id, amount string) int {
	w := httptest.NewRecorder()
	s.routes().ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/orders/"+id, strings.NewReader(amount)))
	return w.Code
}

func TestAnOrderIsBilled(t *testing.T) {
	s, c := start(t)
	require.Equal(t, http.StatusAccepted, post(s, "A-1", "25"))
	invoice := mqtest.WaitMessages(t, c, invoices, 1)[0]
	assert.Equal(t, []string{"A-1"}, invoice.Keys)
	assert.Equal(t, "25 EUR", string(invoice.Body))
}

func TestAMalformedOrderIsRefused(t *testing.T) {
	s, c := start(t)
	assert.Equal(t, http.StatusBadRequest, post(s, "A-1", "many"))
	assert.Empty(t, mqtest.Messages(t, c, orders))
}

func TestAnUnbillableOrderBecomesADeadLetter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the retries take 100 s of virtual time
		s, c := start(t)
		mqtest.Publish(t, c, &pocketmq.Message{Topic: orders, Body: []byte("-3")})
		require.Equal(t, http.StatusAccepted, post(s, "A-2", "7"))
		mqtest.WaitConsumed(t, c, billing)
		assert.Len(t, mqtest.DeadLetters(t, c, billing), 1)
		assert.Len(t, mqtest.Messages(t, c, invoices), 1)
	})
}

func TestAnOutageIsReportedToTheCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := start(t)
		c.Links().Cut("broker-a", "*")
		assert.Equal(t, http.StatusServiceUnavailable, post(s, "A-1", "25"))
	})
}

func TestARestartKeepsInvoicesAndBillsNothingTwice(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, run(t.Context(), "", dir))
	require.NoError(t, run(t.Context(), "", dir))
	assert.Len(t, mqtest.Messages(t, mqtest.Run(t, clusterConfig(dir)), invoices), 2)
}
