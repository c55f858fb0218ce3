package pop

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestOnlyAnEarlierAcknowledgementMakesAnOrderedDeliveryCount(t *testing.T) {
	q := new(queue)
	delivered := func(offset int64) entry { return entry{offset: offset, deliveries: 1, behind: true} }
	// The first message of this pop has become a dead letter.
	q.apply(&change{next: 4, leased: []entry{delivered(1), delivered(2), delivered(3)}}, 1)

	q.apply(&change{closed: []int64{3}}, 2)
	assert.False(t, q.find(1).counts())

	q.apply(&change{closed: []int64{1}}, 3)
	assert.True(t, q.find(2).counts())
}
