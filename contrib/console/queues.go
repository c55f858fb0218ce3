package console

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/text/advice"
)

type queue struct {
	Topic  string `json:"topic"`
	Broker string `json:"broker"`
	ID     int    `json:"queue"`
}

func queueOf(q pocketmq.MessageQueue) queue { return queue{q.Topic, q.BrokerName, q.QueueID} }

// partial accompanies a result that lacks the brokers that failed.
type partial struct {
	Warning string `json:"warning,omitempty"`
}

// missing names the broker groups without a master.
func (c *Console) missing() (p partial) {
	var down []string
	for b := range c.cluster.Brokers() {
		if b.ID() == 0 && c.cluster.Master(b.Name()) == nil {
			down = append(down, b.Name())
		}
	}
	if down != nil {
		p.Warning = "the result may be incomplete: no master is running in " + strings.Join(down, ", ")
	}
	return p
}

// accept turns err into a warning if some results came with it, or if missing has explained it.
func (p *partial) accept(results int, err error) error {
	if p.Warning != "" && errors.Is(err, pocketmq.ErrUnreachable) {
		p.Warning, err = p.Warning+"; "+advice.ReplaceGoNames(err.Error()), nil
	} else if err != nil && results > 0 {
		p.Warning, err = advice.ReplaceGoNames(err.Error()), nil
	}
	return err
}

type topicDetail struct {
	Queues []topicQueue `json:"queues"`
	partial
}

type topicQueue struct {
	queue
	MinOffset int64     `json:"minOffset"`
	MaxOffset int64     `json:"maxOffset"`
	LastStore time.Time `json:"lastStoreTime,omitzero"`
}

func (c *Console) topic(ctx context.Context, r *http.Request) (topicDetail, error) {
	stats, err := c.cluster.Admin().TopicStats(ctx, r.PathValue("topic"))
	t := topicDetail{[]topicQueue{}, c.missing()}
	for _, q := range slices.SortedFunc(maps.Keys(stats), pocketmq.MessageQueue.Compare) {
		t.Queues = append(t.Queues, topicQueue{queueOf(q), stats[q].MinOffset, stats[q].MaxOffset, stats[q].LastStoreTime})
	}
	err = t.accept(len(stats), err)
	return t, err
}

type groupDetail struct {
	Name         string        `json:"name"`
	Broadcasting bool          `json:"broadcasting"`
	Orderly      bool          `json:"orderly"`
	Conflict     string        `json:"conflict,omitempty"`
	Members      []groupMember `json:"members"`
	Queues       []groupQueue  `json:"queues"`
	LagUnknown   string        `json:"lagUnknown,omitempty"` // why Queues is incomplete
	partial
}

type groupMember struct {
	ClientID      string            `json:"clientId"`
	Addr          string            `json:"addr"`
	Subscriptions map[string]string `json:"subscriptions"`
}

type groupQueue struct {
	queue
	Owners    []string `json:"owners"`
	Committed int64    `json:"committed"`
	MaxOffset int64    `json:"maxOffset"`
	Lag       int64    `json:"lag"`
}

// queuesOf asks a lesson's consumer itself. A broker knows only who pulled a queue last, which hides a second owner.
func (c *Console) queuesOf(m pocketmq.MemberStatus) []pocketmq.MessageQueue {
	if c.lessonRun != nil {
		held, known := c.lessonRun.Assignment(m.ClientID)
		if known {
			return held
		}
	}
	return slices.Concat(m.Assigned, m.RetryQueues)
}

func (c *Console) group(ctx context.Context, r *http.Request) (groupDetail, error) {
	var st pocketmq.GroupStatus
	if err := c.cluster.WaitGroup(ctx, r.PathValue("group"), func(s pocketmq.GroupStatus) bool {
		st = s
		return true
	}); err != nil {
		return groupDetail{}, err
	}
	unknown := c.cluster.UnknownLag()[st.Name]
	if len(st.Members)+len(st.Queues) == 0 && unknown == "" {
		if list, _ := c.cluster.Admin().Subscriptions(ctx, st.Name); len(list) == 0 { // a partial list is enough
			return groupDetail{}, refuse(http.StatusNotFound, "group %s has no members and no offsets", st.Name)
		}
	}
	g := groupDetail{st.Name, st.Model == pocketmq.Broadcasting, st.Orderly, st.Differ, []groupMember{}, []groupQueue{}, unknown, c.missing()}
	owners := make(map[pocketmq.MessageQueue][]string)
	for _, m := range st.Members {
		g.Members = append(g.Members, groupMember{m.ClientID, m.Addr, m.Subscriptions})
		for _, q := range c.queuesOf(m) {
			owners[q] = append(owners[q], m.ClientID)
		}
	}
	for _, q := range st.Queues {
		if c.cluster.Master(q.Queue.BrokerName) == nil {
			continue // a slave's offsets may be outdated
		}
		g.Queues = append(g.Queues, groupQueue{queueOf(q.Queue), append([]string{}, slices.Compact(owners[q.Queue])...), q.Committed, q.Max, q.Lag})
	}
	return g, nil
}
