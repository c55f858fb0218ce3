package pocketmq_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestOriginIsOnEveryDelivery(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		var in rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
			in.Put("c", msgs)
			if msgs[0].ReconsumeTimes == 0 {
				return errors.New("again")
			}
			return nil
		}})
		conn, body := rig.Dial(t, c, "broker-a"), []byte("x")
		for _, props := range []string{"", "CLUSTER\x01other\x02TRACE_ON\x01false"} {
			for _, q := range []protocol.SendMessageRequest{
				{Body: body, Properties: props},
				{Body: body, Properties: "DELAY\x011\x02" + props},
				{Body: message.AppendBatch(message.AppendBatch(nil, 0, body, props), 0, body, ""), Batch: true},
			} {
				q.Topic, q.BornTime = "T", time.Now()
				_, err := conn.SendMessage(t.Context(), &q)
				require.NoError(t, err)
			}
		}
		time.Sleep(time.Minute)
		require.Len(t, in.Arrivals(), 16)
		for _, a := range in.Arrivals() {
			m := a.Msg
			assert.Equal(t, []string{"DefaultCluster", "DefaultRegion", "true"}, []string{m.Property("CLUSTER"), m.Property("MSG_REGION"), m.Property("TRACE_ON")})
			assert.Nil(t, m.Properties)
		}
	})
}

func TestOriginNeverMakesPropertiesTooLongForJava(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		var in rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("c")})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		const origin = len("CLUSTER DefaultCluster MSG_REGION DefaultRegion TRACE_ON true ")
		for _, spare := range []int{0, origin - 1, origin} {
			for level := range 2 {
				m := &pocketmq.Message{Topic: "T", Body: []byte("x"), Tag: "x", Flag: int32(spare), DelayLevel: level}
				m.Tag += strings.Repeat("x", message.MaxPropertiesLength-spare-len(m.AppendProperties(nil, strings.Repeat("0", 32))))
				_, err := p.Send(t.Context(), m)
				require.NoError(t, err)
				if level == 0 {
					_, err = p.SendBatch(t.Context(), []*pocketmq.Message{m})
					require.NoError(t, err)
				}
			}
		}
		time.Sleep(time.Minute)
		require.Len(t, in.Arrivals(), 9)
		for _, a := range in.Arrivals() {
			assert.LessOrEqual(t, a.Msg.StoreSize-message.MinRecordSize-len("Tx"), message.MaxPropertiesLength)
			assert.Equal(t, int(a.Msg.Flag) == origin, a.Msg.Property("CLUSTER") != "")
		}
	})
}

func TestASenderCannotMarkAnInnerBatch(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		for _, flag := range []int32{message.FlagNeedUnwrap, message.FlagInnerBatch} {
			q := rig.RawMessage("T", "x")
			q.SysFlag = flag
			_, err := rig.Dial(t, c, "broker-a").SendMessage(t.Context(), q)
			assert.ErrorIs(t, err, pocketmq.ErrIllegalMessage)
		}
	})
}

func TestOriginIsAddedOnEveryReadAndNotStored(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, dir := t.Context(), t.TempDir()
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Topics: map[string]int{"T": 1}})
		var pulled, popped, filtered rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "pull", Subscriptions: rig.All("T"), Handler: pulled.Handler("c")})
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "pop", Pop: true, Subscriptions: rig.All("T"), Handler: popped.Handler("c")})
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "sql", Handler: filtered.Handler("c"),
			Subscriptions: map[string]pocketmq.Filter{"T": pocketmq.SQL("CLUSTER = 'DefaultCluster' AND TRACE_ON = 'true'")}})
		var seen []*pocketmq.MessageExt
		p := rig.Producer(t, c, pocketmq.ProducerConfig{CheckTransaction: func(_ context.Context, m *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
			seen = append(seen, m)
			return pocketmq.TransactionCommit, nil
		}})
		_, err := p.SendInTransaction(ctx, &pocketmq.Message{Topic: "T", Body: []byte("x"), Keys: []string{"k"}},
			func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionUnknown, nil })
		require.NoError(t, err)
		time.Sleep(5 * time.Minute)
		require.NoError(t, p.Close())

		for _, in := range []*rig.Inbox{&pulled, &popped, &filtered} {
			require.Len(t, in.Arrivals(), 1)
			seen = append(seen, in.Arrivals()[0].Msg)
		}
		conn, codec := rig.Dial(t, c, "broker-a"), message.NewCodec()
		got, err := conn.PullMessage(ctx, &protocol.PullMessageRequest{Group: "g", Topic: "T", MaxMessages: 1, HasExpression: true, Expression: "*"})
		require.NoError(t, err)
		viewed, err := conn.ViewMessage(ctx, &protocol.ViewMessageRequest{Position: message.View(got.Records[0]).Position()})
		require.NoError(t, err)
		for _, record := range [][]byte{got.Records[0], viewed.Record} {
			m, err := codec.DecodeExt(record, "broker-a", "T")
			require.NoError(t, err)
			assert.Equal(t, pulled.Arrivals()[0].Msg, m, "a consumer adds what the broker would")
			seen = append(seen, m)
		}
		require.Len(t, seen, 6)
		for i, m := range seen {
			assert.Equal(t, "DefaultCluster", m.Property("CLUSTER"), i)
		}

		files, err := filepath.Glob(filepath.Join(dir, "*", "commitlog", "*", "0*"))
		require.NoError(t, err)
		require.NotEmpty(t, files)
		for _, file := range files {
			data, err := os.ReadFile(file)
			require.NoError(t, err)
			assert.NotContains(t, string(data), "MSG_REGION")
		}
	})
}
