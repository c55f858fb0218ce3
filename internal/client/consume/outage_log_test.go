package consume

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestFailedCommitsOfAnOutageAreSummed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a")
		w.topic(testTopic, "a", 1)
		log := new(lines)
		e, _ := w.member("c1", new(inbox), func(c *Config) { c.Logger = log.logger() })
		start(t, e)
		w.send(queueOf("a", 0), "x")
		synctest.Wait()
		w.change(func() { w.brokers["a"].silent = true })
		time.Sleep(55 * time.Second)
		w.change(func() { w.brokers["a"].silent = false })
		time.Sleep(time.Minute)
		assert.Equal(t, 2, countLines(log, `level=WARN msg="offsets not committed"`), "the first, and a summary: %s", log)
	})
}
