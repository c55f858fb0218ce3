package admin

import (
	"context"
	"slices"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Transaction is an open transaction at one broker group.
type Transaction struct {
	*protocol.OpenTransaction
	BrokerName string
}

// OpenTransactions returns the open transactions of a topic and a producer group, oldest
// first. "" matches any topic or group.
func (a *Admin) OpenTransactions(ctx context.Context, topic, producerGroup string) (open []Transaction, err error) {
	results, err := onEveryGroup(ctx, a, topic, func(ctx context.Context, m master) ([]Transaction, error) {
		return a.transactionsAt(ctx, m, protocol.ListTransactionsRequest{Topic: topic, ProducerGroup: producerGroup})
	})
	for _, result := range results {
		open = append(open, result.value...)
	}
	slices.SortStableFunc(open, func(a, b Transaction) int { return a.StoreTime.Compare(b.StoreTime) })
	return open, err
}

// transactionsAt reads all pages of one master. Earlier pages are returned even with an error.
func (a *Admin) transactionsAt(ctx context.Context, m master, q protocol.ListTransactionsRequest) (open []Transaction, err error) {
	for {
		page, err := callMaster(ctx, a, m, &q)
		if err != nil {
			return open, err
		}
		for i := range page.Transactions {
			open = append(open, Transaction{&page.Transactions[i], m.name})
		}
		if q.After = page.Next; q.After == 0 {
			return open, nil
		}
	}
}

// ResumeTransaction reopens a transaction from its copy in the topic of discarded ones.
func (a *Admin) ResumeTransaction(ctx context.Context, discarded *message.Ext) error {
	// The address in the ID is stale after a failover.
	masters, err := a.mastersToChange(ctx, []string{discarded.Queue.BrokerName})
	if err != nil {
		return err
	}
	return awaitSpace(ctx, func() error { // the delivery of a retry has just used the space
		_, err := callMaster(ctx, a, masters[0], &protocol.ResumeCheckHalfMessageRequest{Topic: discarded.Queue.Topic, MsgID: discarded.OffsetMsgID})
		return err
	})
}
