package pop

// owner names the way of consuming that the state of a queue describes.
type owner uint8

const (
	// ownedByPops means that the group has popped the queue. A consumer may hold a receipt for any
	// entry that has not expired.
	ownedByPops owner = iota
	// ownedByPulls means that the group has only pulled the queue. No receipt exists, and a deadline is
	// only the time of a retry. The first pop takes the state over.
	ownedByPulls
	// ownedByReplay means that a consumer reads from an offset of its own choice, so the state no longer
	// says what is finished. It lasts until next advances, and is not logged.
	ownedByReplay
)

// attemptOfPulls encodes ownedByPulls in the attempt of a change. Any other attempt encodes ownedByPops.
const attemptOfPulls = "\x00"

// newPulledChange returns a change that gives a queue without state to pulls.
// For a queue with state, the caller copies its attempt, which keeps the owner.
func newPulledChange(k Key) change { return change{Key: k, attempt: attemptOfPulls} }

// owner returns the present owner of the state.
func (q *queue) owner() owner {
	if q.replayed {
		return ownedByReplay
	}
	return q.loggedOwner()
}

// loggedOwner returns whether pops or pulls have made the entries. A replay does not change that.
func (q *queue) loggedOwner() owner {
	if q.attempt == attemptOfPulls {
		return ownedByPulls
	}
	return ownedByPops
}

// isReadAgain reports whether a group that continues at an offset gets messages that the state has
// as finished. Nothing may then be skipped or deleted because of the state.
func (q *queue) isReadAgain(from int64) bool {
	return from < q.committed() || q.owner() == ownedByReplay
}
