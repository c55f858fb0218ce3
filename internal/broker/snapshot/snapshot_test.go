package snapshot

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/protocol"
)

func sample() Snapshot {
	offset := protocol.GroupOffset{Group: "g", Topic: "a\nb", QueueID: 3, Offset: 1 << 40}
	return Snapshot{
		Topics:  &statefile.Copy[protocol.TopicConfig]{Values: []protocol.TopicConfig{{Name: "T", ReadQueues: 2, Incarnation: "x"}}, Revision: 7},
		Offsets: &protocol.OffsetTable{Offsets: []protocol.GroupOffset{offset, {Group: "g", Topic: "T"}}, Resets: []protocol.GroupOffset{offset}, Moved: 2},
		Delays:  &protocol.DelayProgress{Offsets: map[int]int64{1: 5}},
		Own:     []protocol.OwnOffset{{GroupOffset: offset, Moved: 1}}, TopicRevision: 7, GroupRevision: 8,
	}
}

func TestASnapshotSurvivesItsEncoding(t *testing.T) {
	data := sample().Encode()
	got, err := Decode(data)
	require.NoError(t, err)
	require.Equal(t, sample(), got)
	_, err = Decode(data[:len(data)-1])
	require.ErrorIs(t, err, errOffsets)
}

func FuzzDecode(f *testing.F) {
	f.Add(sample().Encode())
	f.Fuzz(func(t *testing.T, data []byte) {
		s, err := Decode(data)
		if err != nil {
			return
		}
		again, err := Decode(s.Encode())
		require.NoError(t, err)
		require.Equal(t, s.Encode(), again.Encode())
	})
}
