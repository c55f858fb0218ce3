package mqtest_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
)

func TestAFailedTestEndsWithItsChaos(t *testing.T) {
	r := record(t, func(t testing.TB) {
		c := mqtest.Run(t, pocketmq.ClusterConfig{})
		mqtest.Chaos(t, c, "7:duplicate")
		mqtest.Publish(t, c, &pocketmq.Message{Topic: "orders", Keys: []string{"order-1\x1b"}, Body: []byte("paid")})
		t.Errorf("charged twice")
	})
	last := r.logs[len(r.logs)-1]
	assert.Contains(t, last, `duplicate: Message 1 of topic orders (key "order-1\x1b") is delivered twice`)
	assert.Contains(t, last, `POCKETMQ_CHAOS=7:duplicate go test -run '^TestAFailedTestEndsWithItsChaos$'`)
}

func TestAFailedTestListsItsUnrepeatedSendFirst(t *testing.T) {
	r := record(t, func(t testing.TB) {
		c := mqtest.Run(t, pocketmq.ClusterConfig{})
		mqtest.Chaos(t, c, "5")
		mqtest.Publish(t, c, &pocketmq.Message{Topic: "retried", Body: []byte("x")})
		p, _ := c.StartProducer(t.Context(), pocketmq.ProducerConfig{Retries: -1})
		_, err := p.Send(t.Context(), &pocketmq.Message{Topic: "orders", Body: []byte("x")})
		t.Errorf("send: %v", err)
	})
	assert.Regexp(t, `^mqtest: chaos:\nThese faults reached the application.*\nbusy: Message 1 of topic orders .*not repeated.*\n.* 5:-busy,.*\n.*\nbusy: Message 1 of topic retried`,
		r.logs[len(r.logs)-1])
}

func TestTheChaosVariableSuppliesTheDefaultAndTheSeed(t *testing.T) {
	t.Setenv("POCKETMQ_CHAOS", "5:-busy")
	c := mqtest.Run(t, pocketmq.ClusterConfig{})
	assert.Equal(t, "5:-busy", c.Chaos().Setting)
	for own, want := range map[string]string{"random": "5:-busy", "random:duplicate": "5:duplicate", "9": "9", "off": "off"} {
		mqtest.Chaos(t, c, own)
		assert.Equal(t, want, c.Chaos().Setting)
	}
	mqtest.Chaos(t, mqtest.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir()}), "off") // without it, the test fails
}
