package remoting

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/protocol"
)

func TestAnOfficialClientsRequestForAnotherBrokerGroupIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := pipenet.New()
		b := &fakeBroker{
			send: func(context.Context, *protocol.SendMessageRequest) (*protocol.SendMessageResponse, error) {
				return &protocol.SendMessageResponse{}, nil
			},
			maximum: func(context.Context, *protocol.GetMaxOffsetRequest) (*protocol.GetMaxOffsetResponse, error) {
				return &protocol.GetMaxOffsetResponse{}, nil
			},
		}
		lis, err := NewTransport("127.0.0.1", network).ListenBroker(t.Context(), protocol.Listen{Node: "a/0", Cluster: "c"}, b)
		require.NoError(t, err)
		defer lis.Close()
		conn, err := network.Dial(t.Context(), lis.Addr())
		require.NoError(t, err)
		defer conn.Close()
		for group, want := range map[string]protocol.Code{"b": protocol.SystemError, "a": protocol.Success, "": protocol.Success} {
			for field, f := range map[string]*Frame{
				"n":     commandOf[*protocol.SendMessageRequest]().request(&protocol.SendMessageRequest{Topic: "T"}),
				"bname": commandOf[*protocol.GetMaxOffsetRequest]().request(&protocol.GetMaxOffsetRequest{Topic: "T"}),
			} {
				f.put(field, group)
				write(t, conn, f)
				resp, err := Read(conn)
				require.NoError(t, err)
				assert.Equal(t, want, protocol.Code(resp.Code), "%s=%s: %s", field, group, resp.Remark)
			}
		}
	})
}
