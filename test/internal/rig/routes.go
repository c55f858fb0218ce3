package rig

// MessageRoute is the queue that a message enters besides its topic's.
type MessageRoute string

const (
	PlainRoute MessageRoute = "plain"
	LiteRoute  MessageRoute = "lite"
	LightRoute MessageRoute = "light"
)
