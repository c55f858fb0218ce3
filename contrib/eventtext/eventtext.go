package eventtext

import (
	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/internal/sentence"
)

// Sentence describes an event with its cause or effect. The wording may change, so a program that
// acts on an event should read its fields.
func Sentence(event pocketmq.Event) string { return sentence.Of(event).English }
