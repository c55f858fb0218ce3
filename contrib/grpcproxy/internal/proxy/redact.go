package proxy

import (
	"errors"

	"github.com/pocketmq/pocketmq/protocol"
)

// Redact returns an error with the text that the session's caller may see. A broker cannot
// do that for a runtime account, because the endpoint signs its requests as an administrator.
func (s *Session) Redact(err error) error {
	if err == nil || s.caller == nil {
		return err
	}
	shown := s.caller.Redact(errors.New(err.Error())) // the whole text, which may quote several brokers
	return protocol.Tagged(protocol.AsError(shown).Remark, err)
}
