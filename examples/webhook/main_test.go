package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/mqtest"
)

func TestWaitingCustomersDelayNoOthers(t *testing.T) {
	var served, back atomic.Int64
	customers := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		if len(r.URL.Path) == 2 && back.Load() == 0 { // customers 0 to 9
			w.Header().Set("Retry-After", "3600")
			w.WriteHeader(http.StatusTooManyRequests)
		} else {
			served.Add(1)
		}
	}))
	defer customers.Close()
	c, routes, err := start(t.Context(), t.TempDir(), customers.URL+"/", customers.Client())
	require.NoError(t, err)
	defer c.Close()
	for i := range 1020 { // the first ten get two events
		routes.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("POST", fmt.Sprint("/events/", i%1010), strings.NewReader("{}")))
	}
	mqtest.FastForward(t, c, 59*time.Minute)
	require.EqualValues(t, 1000, served.Load())
	back.Store(1)
	mqtest.FastForward(t, c, time.Minute)
	mqtest.WaitConsumed(t, c, "sender")
	require.EqualValues(t, 1020, served.Load())
}
