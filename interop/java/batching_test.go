package java

import (
	"bytes"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

func TestAutomaticBatchesFitASmallMaxMessageSizeAtRocketMQ(t *testing.T) {
	r := startRocketMQ(t, "maxMessageSize=65536")
	require.NoError(t, r.admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "Small", ReadQueues: 2}))
	p := r.producer(t, pocketmq.ProducerConfig{SendTimeout: time.Minute})
	m := &pocketmq.Message{Topic: "Small", Body: bytes.Repeat([]byte("x"), 1000)}
	var wg sync.WaitGroup
	for range 1000 {
		wg.Add(1)
		require.NoError(t, p.SendAsync(t.Context(), m, func(_ *pocketmq.SendResult, err error) {
			defer wg.Done()
			assert.NoError(t, err)
		}))
	}
	wg.Wait()
	p = r.producer(t, pocketmq.ProducerConfig{SendTimeout: time.Minute})
	for range 1000 {
		wg.Go(func() {
			_, err := p.Send(t.Context(), m)
			assert.NoError(t, err)
		})
	}
	wg.Wait()
	r.awaitStored(t, "Small", 2000)
}
