package logstate

import (
	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/message"
)

// GiveUp closes an entry whose record is lost, so that retention can delete its file.
func (l *Log) GiveUp(kind statemark.Kind, position int64, cause error) error {
	l.Env.Log.Error("a corrupt pending message is given up, because no replica has a copy", "position", position, "err", cause, risk.Lost())
	return l.Move(message.Record{
		Topic: l.Env.Name, SysFlag: message.FlagTransactionRollback, BornHost: l.Addr, PreparedTransactionOffset: kind.Closing(position),
	})
}
