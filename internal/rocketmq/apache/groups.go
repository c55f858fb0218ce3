package apache

import "github.com/pocketmq/pocketmq/message"

// ValidateLongGroup is message.ValidateGroup with the limit of the default mode: the name of the
// group's retry topic must be legal. That allows 248 bytes.
func ValidateLongGroup(name string) error {
	if len(name) > message.MaxGroupLength && message.ValidateTopic(message.RetryTopic(name)) == nil {
		return nil
	}
	return message.ValidateGroup(name)
}
