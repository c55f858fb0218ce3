package pocketmq_test

import (
	"io/fs"
	"net/netip"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestMain(m *testing.M) {
	testenv.Parallel(4) // some tests wait in real time
	testenv.Main(m)
}

// groups creates broker groups of these names.
func groups(names ...string) []pocketmq.BrokerGroup {
	gs := make([]pocketmq.BrokerGroup, len(names))
	for i, name := range names {
		gs[i].Name = name
	}
	return gs
}

// keysStored counts the stored copies of each message of a topic by its key.
func keysStored(t testing.TB, c *pocketmq.Cluster, topic string, queues int, brokers ...string) map[string]int {
	t.Helper()
	n := make(map[string]int)
	for _, b := range brokers {
		for id := range queues {
			for _, s := range rig.QueueContent(t, c, rig.Queue(topic, b, id)) {
				n[s.Key]++
			}
		}
	}
	return n
}

// tree lists a directory with the sizes of its files.
func tree(t testing.TB, root string) map[string]int64 {
	t.Helper()
	out := make(map[string]int64)
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		size := int64(-1)
		if !d.IsDir() {
			size = info.Size()
		}
		out[path] = size
		return nil
	})
	require.NoError(t, err)
	return out
}

// span is the location of an entry in a file.
type span struct{ start, end int }

// entries cuts a segment file into its entries, the file header first: each is
// a uvarint length and that many bytes.
func entries(t testing.TB, data []byte) []span {
	t.Helper()
	var out []span
	for at := 0; at < len(data); {
		size, shift, i := 0, 0, at
		for ; data[i] >= 0x80; i++ {
			size |= int(data[i]&0x7f) << shift
			shift += 7
		}
		size |= int(data[i]) << shift
		end := i + 1 + size
		require.LessOrEqual(t, end, len(data), "the file ends with a whole entry")
		out = append(out, span{at, end})
		at = end
	}
	return out
}

// storeHost is the address that a broker's records carry.
func storeHost(t testing.TB, c *pocketmq.Cluster, group string) netip.AddrPort {
	t.Helper()
	host, err := netip.ParseAddrPort(c.Broker(group, 0).Addr())
	require.NoError(t, err)
	return host
}
