package risk

import (
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestRepetitionsAndFloodsHideNoOtherWarning(t *testing.T) {
	var list List
	var now time.Time
	log := Logger(slog.New(slog.DiscardHandler), func(w Warning) { list.Add(Entry{Warning: w, Time: now}) }).With("node", "n")
	log.Warn("unmarked")
	for attempt := range 4 {
		log.Error("rare", Stalled(), "attempt", attempt)
		now = now.Add(repeatAfter / 2)
	}
	require.Len(t, list.All(), 1)
	for topic := range 2 * maxEntries {
		log.Warn("frequent", "topic", topic, Lost())
	}
	all := list.All()
	require.Len(t, all, maxEntries)
	assert.Equal(t, Warning{Kind: "stalled", Message: "rare", Subject: "rare", Text: "rare (attempt=2)"}, all[0].Warning)
	assert.Equal(t, "frequent (topic=199)", all[maxEntries-1].Text)
}
