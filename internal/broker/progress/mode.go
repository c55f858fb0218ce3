package progress

// Mode is how a consumer group reads a parent: through its own queues, its lite topics, or both. It is not stored.
// It follows from the group's binding, offsets and clients at this broker. See docs/internals/pop.md, "Modes of a group".
type Mode int

const (
	// Not bound to the parent, and without offsets in its own queues.
	ModeUnstarted  Mode = iota // it has never read the lite topics
	ModeFormerLite             // it may have read them

	// Not bound to the parent, and with offsets there.
	ModeOrdinary       // it has no binding
	ModeBoundElsewhere // it is bound to another parent

	// Bound to the parent, and with offsets there.
	ModeBoundOrdinary // no lite client is connected
	ModeMixed         // lite and ordinary clients are connected
	ModeBecomingLite  // only lite clients are connected, so none moves those offsets

	// Bound to the parent, and without offsets there.
	ModeLite
)

// Mode returns the state that decides where a group's lag counts and which messages it keeps. Each call reads it anew.
func (t *Tracker) Mode(group, parent string) Mode {
	boundTo := t.Meta.Groups.Lite(group).Parent
	isBound := boundTo == parent
	hasOffsets := t.Meta.HasOffsets(group, parent)
	switch {
	case isBound && !hasOffsets:
		return ModeLite
	case isBound && !t.Lite.HasClients(group):
		return ModeBoundOrdinary
	case isBound && t.HasOnlyLiteClients(group, parent):
		return ModeBecomingLite
	case isBound:
		return ModeMixed
	case hasOffsets && boundTo == "":
		return ModeOrdinary
	case hasOffsets:
		return ModeBoundElsewhere
	case t.MayHaveReadLite(group, parent):
		return ModeFormerLite
	}
	return ModeUnstarted
}

// ReadsLite reports whether the lite topics count as the group's lag. Once it has offsets in the
// parent's own queues, they count only while a client subscribes to them.
func (m Mode) ReadsLite() bool { return m == ModeLite || m == ModeBecomingLite || m == ModeMixed }

// ReadsOnlyOwnQueues reports whether the group's progress is in the parent's own queues alone.
func (m Mode) ReadsOnlyOwnQueues() bool {
	return m == ModeOrdinary || m == ModeBoundElsewhere || m == ModeBoundOrdinary
}

// CoversLite reports whether the group's subscription to the parent extends to all its lite topics. Their
// expiry then waits for the group, and their losses are reported.
func (m Mode) CoversLite() bool { return m != ModeOrdinary }
