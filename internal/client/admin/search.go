package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/filter"
	brokeradmin "github.com/pocketmq/pocketmq/internal/broker/admin"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// FullResponse is the most messages that a broker returns for one query.
const FullResponse = brokeradmin.MaxQueryMessages

// MessageByUniqueKey returns the oldest message of a topic with a producer's message ID.
func (a *Admin) MessageByUniqueKey(ctx context.Context, topic, msgID string) (*message.Ext, error) {
	q := protocol.QueryMessageRequest{Topic: topic, Key: msgID, Unique: true}
	found, notFound, err := a.query(ctx, q, math.MaxInt, func(m *message.Ext) bool { return m.Property(message.PropUniqKey) == msgID })
	if len(found) == 0 {
		return nil, cmp.Or(err, notFound)
	}
	return found[len(found)-1], nil
}

// Search selects messages of a topic. Zero fields select all.
type Search struct {
	Topic, Key  string
	Tags        filter.Tags
	From, To    time.Time
	After       *message.Ext // the last message of the previous page
	OldestFirst bool
	Limit       int
	// HashBodies replaces each body with its hash, so that a long result needs little memory. It excludes Key.
	HashBodies bool
}

func (s Search) compare(a, b *message.Ext) int {
	if s.OldestFirst {
		return cmp.Or(a.StoreTime.Compare(b.StoreTime), cmp.Compare(a.Queue.BrokerName, b.Queue.BrokerName), cmp.Compare(a.CommitLogOffset, b.CommitLogOffset))
	}
	return newestFirst(a, b)
}

// page sorts and cuts a result.
func (s Search) page(found []*message.Ext) []*message.Ext {
	slices.SortFunc(found, s.compare)
	return found[:min(len(found), s.Limit)]
}

func (s Search) matches(m *message.Ext) bool {
	hasKey := s.Key == "" || slices.Contains(m.Keys, s.Key)
	inTime := s.To.IsZero() || !m.StoreTime.Truncate(time.Millisecond).After(s.To)
	afterCursor := s.After == nil || s.compare(s.After, m) < 0
	return hasKey && s.Tags.MatchTag(m.Tag) && inTime && afterCursor
}

// Search returns up to s.Limit messages.
func (a *Admin) Search(ctx context.Context, s Search) ([]*message.Ext, error) {
	limit := s.Limit
	if s.OldestFirst {
		limit = math.MaxInt // the key index lists the newest first
	}
	switch {
	case s.After == nil:
	case s.OldestFirst && s.After.StoreTime.After(s.From):
		s.From = s.After.StoreTime
	case !s.OldestFirst && (s.To.IsZero() || s.After.StoreTime.Before(s.To)):
		s.To = s.After.StoreTime
	}
	if s.Key == "" {
		return a.readQueues(ctx, s)
	}
	found, _, err := a.query(ctx, protocol.QueryMessageRequest{Topic: s.Topic, Key: s.Key, From: s.From, To: s.To}, limit, s.matches)
	return s.page(found), err
}

type matcher func(*message.Ext) bool

// query returns up to limit matches from all broker groups of a topic, newest first.
// notFound is the error to report for an empty result. It is ErrNotFound only if every
// master responded.
func (a *Admin) query(ctx context.Context, q protocol.QueryMessageRequest, limit int, match matcher) (found []*message.Ext, notFound, err error) {
	type part struct {
		found               []*message.Ext
		notFound, masterErr error
	}
	groups, err := a.topicGroups(ctx, q.Topic)
	if err != nil {
		return nil, nil, err
	}
	results, err := onReplicas(ctx, groups, func(r *replicas) (part, error) {
		found, notFound, err := a.queryOne(ctx, r, q, limit, match)
		return part{found, notFound, r.masterErr}, err
	})
	var names []string
	var masterErrs []error
	none := []error{protocol.ErrNotFound}
	for _, result := range results {
		found = append(found, result.value.found...)
		names = append(names, result.from.name)
		masterErrs = append(masterErrs, result.value.masterErr)
		if result.value.notFound != nil {
			none = append(none, result.value.notFound)
		}
	}
	notFound = protocol.Tagged("not found on "+strings.Join(names, ", ")+"; the message has expired or was never stored there", none...)
	if err := errors.Join(masterErrs...); err != nil {
		notFound = fmt.Errorf("not found on the brokers that responded, but a master may have it: %w", err)
	}
	slices.SortFunc(found, newestFirst)
	return found[:min(len(found), limit)], notFound, err
}

// newestFirst orders messages by store time, then by broker and position.
func newestFirst(a, b *message.Ext) int {
	return cmp.Or(b.StoreTime.Compare(a.StoreTime), cmp.Compare(a.Queue.BrokerName, b.Queue.BrokerName), cmp.Compare(b.CommitLogOffset, a.CommitLogOffset))
}

// queryOne pages through one broker group's results until limit messages match. notFound
// is the broker's QueryNotFound response. Earlier matches are returned even with an error.
func (a *Admin) queryOne(
	ctx context.Context, from *replicas, q protocol.QueryMessageRequest, limit int, match matcher,
) (found []*message.Ext, notFound, err error) {
	for len(found) < limit {
		q.MaxMessages = min(limit-len(found), brokeradmin.MaxQueryMessages)
		resp, err := callReplicas(ctx, a, from, &q)
		switch serverErr, ok := errors.AsType[*protocol.Error](err); {
		case ok && serverErr.Code == protocol.QueryNotFound:
			return found, serverErr, nil
		case err != nil:
			return found, nil, err
		}
		below, oldest := q.Below, time.Time{}
		for _, rec := range slices.Backward(resp.Records) {
			m, err := a.codec.DecodeExt(rec, from.name, q.Topic)
			if err != nil {
				return found, nil, err
			}
			if below > 0 && m.CommitLogOffset >= below { // a repeat from a broker that ignores Below
				continue
			}
			below, oldest = m.CommitLogOffset, m.StoreTime
			if m.Queue.Topic == q.Topic && match(m) { // brokers may match by hash only
				found = append(found, m)
			}
		}
		if !resp.More || below == q.Below {
			break
		}
		q.Below, q.To = below, oldest
	}
	return found[:min(len(found), limit)], nil, nil
}
