package offsets

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
)

func TestACopyWithADigestBringsOnlyWhatDiffers(t *testing.T) {
	const queues, changes = 2000, 10
	for _, seed := range testenv.Seeds(testenv.Random, 10) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			testenv.Record(t, seed)
			rng := rand.New(rand.NewPCG(seed, 0))
			master, slave := open(t, statefile.Options{}), open(t, statefile.Options{})
			slave.Follow()
			sync := func() (sent int) {
				own := slave.Own()
				_, err := master.Merge(own, endless)
				require.NoError(t, err)
				slave.Given(own)
				part, omitted := master.Copy(slave.Digest())
				require.NoError(t, slave.Replace(*part, omitted, slave.Moves()))
				require.Equal(t, master.Export(), slave.Export())
				return len(part.Offsets)
			}
			for i := range queues {
				master.Commit("g", fmt.Sprint("t", i/2), i%2, 50)
			}
			require.Equal(t, queues, sync())
			require.Zero(t, sync())
			for range 20 {
				for range changes {
					topic, queue, offset := fmt.Sprint("t", rng.IntN(queues)), rng.IntN(2), rng.Int64N(100)
					[]func(){
						func() { master.Commit("g", topic, queue, offset) },
						func() { master.Reset("g", topic, queue, offset) },
						func() { master.Drop("g", topic, queue) },
						func() { master.DeleteTopic(topic) },
						func() { slave.Commit("g", topic, queue, offset) },
						func() { slave.Drop("g", topic, queue) },
					}[rng.IntN(6)]()
				}
				require.Less(t, sync(), queues/5)
			}
		})
	}
}
