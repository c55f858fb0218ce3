package protocol_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq/protocol"
)

func TestPagesOfATable(t *testing.T) {
	now := protocol.DataVersion{Counter: 3}
	for _, row := range []struct {
		page       *protocol.Page
		n          int
		first, end int
	}{
		{nil, 5000, 0, 5000},
		{&protocol.Page{}, 5, 0, 5},
		{&protocol.Page{}, 5000, 0, protocol.MaxPage},
		{&protocol.Page{First: 3, Most: 1, Version: now}, 5, 3, 4},
		{&protocol.Page{First: 3, Most: 9, Version: now}, 5, 3, 5},
		{&protocol.Page{First: 3, Most: 9, Version: protocol.DataVersion{Counter: 2}}, 5, 0, 5}, // of another table: from the start
		{&protocol.Page{First: 9, Version: now}, 5, 5, 5},
		{&protocol.Page{First: -1, Most: -1, Version: now}, 5, 0, 5},
		{&protocol.Page{First: 1, Most: 1<<31 - 1, Version: now}, 5000, 1, 1 + protocol.MaxPage},
		{&protocol.Page{First: 3, Version: now}, 0, 0, 0},
	} {
		first, end := row.page.Of(row.n, now)
		assert.Equal(t, [2]int{row.first, row.end}, [2]int{first, end}, "%+v of %d", row.page, row.n)
	}
}
