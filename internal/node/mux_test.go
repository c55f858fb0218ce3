package node

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/protocol"
)

func TestMuxRoutesByRequestType(t *testing.T) {
	failed := errors.New("failed")
	handler := func(_ context.Context, s *Session, q *protocol.GetMaxOffsetRequest) (*protocol.GetMaxOffsetResponse, error) {
		if q.Topic == "" {
			return nil, failed
		}
		return &protocol.GetMaxOffsetResponse{Offset: int64(s.ID)}, failed
	}
	mux := Mux{}
	Handle(mux, handler, access.Account, MasterOnly, NoLease)
	assert.Panics(t, func() { Handle(mux, handler, access.Account) }, "a second handler")
	assert.Panics(t, func() { Handle(Mux{}, handler, nil) }, "no access rule")
	route := mux.Route(protocol.CodeGetMaxOffset)
	assert.Equal(t, MasterOnly|NoLease, route.Traits)

	resp, err := route.Serve(t.Context(), &Session{ID: 7}, &protocol.GetMaxOffsetRequest{Topic: "T"})
	require.ErrorIs(t, err, failed)
	assert.Equal(t, &protocol.GetMaxOffsetResponse{Offset: 7}, resp, "a response comes with its error")

	resp, _ = route.Serve(t.Context(), nil, &protocol.GetMaxOffsetRequest{})
	assert.True(t, resp == nil, "no typed nil")

	for _, route := range []Route{route, mux.Route(protocol.CodeGetMinOffset)} {
		_, err = route.Serve(t.Context(), nil, &protocol.GetMinOffsetRequest{})
		assert.ErrorIs(t, err, protocol.ErrNotSupported)
	}
}
