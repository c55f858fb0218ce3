package retain

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestARefusalIsNewOnceASecondAndCountsForAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Policy
		require.False(t, p.refusesSends())
		require.True(t, p.NoteRefusal())
		require.True(t, p.refusesSends())

		time.Sleep(time.Second - time.Nanosecond)
		require.False(t, p.NoteRefusal())
		time.Sleep(time.Nanosecond)
		require.True(t, p.NoteRefusal())

		time.Sleep(time.Minute)
		require.True(t, p.refusesSends())
		time.Sleep(time.Second)
		require.False(t, p.refusesSends())
	})
}
