package pop

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestGroupsThatAreNamedLikeTheirTopicsSpreadOverTheStripes(t *testing.T) {
	s := new(Service)
	used := make(map[*stripe]bool)
	for i := range 20 * len(s.stripes) {
		name := fmt.Sprint("orders", i)
		used[s.lockOf(name, name, allLanes).stripe] = true
	}
	assert.Greater(t, len(used), len(s.stripes)/2)
}
