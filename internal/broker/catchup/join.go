package catchup

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/protocol"
)

// A master copies settings from the other broker groups after it has registered. Admin reads the list
// again after a change, so each change is either in the copy or sent to this broker.

// maxJoinPause is the longest pause between two attempts at a copy.
const maxJoinPause = 5 * time.Second

// joiner copies settings from the other broker groups: those of consumer groups for a new broker group,
// and the attributes of each new topic.
type joiner struct {
	env    node.Env
	cfg    Config
	broker *Broker // filled by Service.Attach
	host   joinHost
	began  time.Time
	rescan atomic.Bool // the broker may have provisional topics

	// Only the Service's task uses these.
	file      pendingFile
	wasSlave  bool          // at the last attempt
	missing   []string      // the broker groups that the last attempt has left
	listedFor map[item]bool // the provisional topics that are older than the list
	warning   sync.Once

	mu         sync.Mutex // guards the fields below, which only the task changes; leaf
	todo       pendingCopy
	copiedFrom map[item][]string // broker groups; the map is replaced, never changed
}

// joinHost is what a joiner needs of its Service.
type joinHost interface {
	List() brokerlist.List
	Refresh(context.Context) error
	others(brokerlist.List) []string

	VisitMasters(ctx context.Context, skip func(group string) bool, visit Visitor) error
	visitListed(ctx context.Context, match func(key string) bool, visit Visitor) error
	notify(ctx context.Context, match func(key string) bool)

	currentState() (state, <-chan struct{})
	establish()
	recentGroups() map[string]bool
}

// item is one thing to copy: the attributes of a topic, or the settings of consumer groups.
type item struct{ topic, incarnation string }

func groupSettings() item { return item{} }

func itemOf(c protocol.TopicConfig) item { return item{c.Name, c.Incarnation} }

// copyResult is the result of one attempt at a copy.
type copyResult struct {
	unread    int  // broker groups that remain to be read
	postponed bool // provisional topics wait for the log or the list
	err       error
}

func (r copyResult) complete() bool { return r.unread == 0 && !r.postponed && r.err == nil }

// needsWarning reports whether to warn of the unread broker groups. A new broker group warns at its
// first failure, because it then starts to serve with default settings.
func (r copyResult) needsWarning(m membership, uptime time.Duration) bool {
	firstFailed := m == newGroup && r.err != nil
	return r.unread > 0 && (firstFailed || uptime > reportPatience)
}

func newJoiner(env node.Env, cfg Config, broker *Broker, host joinHost) *joiner {
	j := &joiner{env: env, cfg: cfg, broker: broker, host: host, began: time.Now(), file: pendingFile{env: env, cfg: cfg}}
	j.todo = j.file.load()
	j.todo.Groups = j.todo.Groups || cfg.IsNew
	j.rescanTopics()
	return j
}

// attempt tries the copy once, and reports whether another attempt is due after a pause.
func (j *joiner) attempt(ctx context.Context) (again bool) {
	role := j.broker.role()
	j.followRole(role.master)
	todo := j.remaining()
	state, _ := j.host.currentState()
	if !state.canCopy(role) {
		return !j.file.save(todo)
	}
	topics, postponed := j.provisional(ctx)
	if todo.isDone() && len(topics) == 0 {
		j.missing = nil
		return !j.file.save(todo) || postponed
	}

	err := j.copySettings(ctx, todo.Groups, topics)
	result := copyResult{unread: len(j.missing), postponed: postponed, err: err}
	todo.Groups = todo.Groups && len(j.uncopied(groupSettings())) > 0
	if result.complete() {
		todo = pendingCopy{}
	} else if ctx.Err() == nil && result.needsWarning(state.membership, time.Since(j.began)) {
		j.warning.Do(func() {
			j.env.Log.Warn("topics and consumer groups may have default settings until every other broker group responds", "brokers", j.missing, "err", err)
		})
	}
	saved := j.file.save(todo)
	j.setRemaining(todo)

	if state.membership == newGroup {
		j.host.establish()
		// The others then list this group, even if a name server forgets it.
		j.host.notify(ctx, func(key string) bool { return j.isElsewhere(key) && j.host.List()[key].CatchesUp })
	}
	return !result.complete() || !saved
}

// rescanTopics makes the next attempt look for provisional topics. It takes no lock.
func (j *joiner) rescanTopics() { j.rescan.Store(true) }

func (j *joiner) remaining() pendingCopy {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.todo
}

func (j *joiner) setRemaining(todo pendingCopy) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.todo = todo
}

// followRole reads the file again if another member of the broker group may have changed it.
func (j *joiner) followRole(master bool) {
	switch {
	case master && j.wasSlave: // take over what the former master has left
		inherited := j.file.load()
		todo := j.remaining()
		todo.Groups = todo.Groups || inherited.Groups
		j.setRemaining(todo)
	case !master && j.file.isOnDisk(): // the master may have finished
		todo := j.file.load()
		j.setRemaining(todo)
		state, _ := j.host.currentState()
		if !todo.Groups && state.membership == newGroup {
			j.host.establish()
		}
	}
	j.wasSlave = !master
}

// provisional returns the topics whose attributes are to be copied now, and whether others must wait. The list
// is read after the topics, so it has every group that could have had them at their creation.
func (j *joiner) provisional(ctx context.Context) (topics []protocol.TopicConfig, wait bool) {
	if j.broker.AwaitsLog() != nil { // the tables that it restores replace these
		j.rescan.Store(true)
		return nil, true
	}
	if !j.rescan.Swap(false) {
		return nil, false
	}
	if topics = j.broker.Provisional(); len(topics) == 0 {
		return nil, false
	}
	j.rescan.Store(true)
	if slices.ContainsFunc(topics, func(c protocol.TopicConfig) bool { return !j.listedFor[itemOf(c)] }) && !j.refreshed(ctx) {
		return nil, true
	}
	j.listedFor = make(map[item]bool)
	for _, c := range topics {
		j.listedFor[itemOf(c)] = true
	}
	return topics, false
}

// warnOfRemovals reports the groups that an operator has removed before they were read.
func (j *joiner) warnOfRemovals(topics []protocol.TopicConfig) {
	list, waiting := j.host.List(), make(map[string][]string) // topics by broker group
	for _, key := range j.missing {
		waiting[key] = nil
	}
	for _, c := range topics {
		for key := range strings.SplitSeq(c.Attributes.Map()[brokerlist.AttrProvisional], ";") {
			waiting[key] = append(waiting[key], c.Name)
		}
	}
	for key, names := range waiting {
		if list[key].Removed {
			j.env.Log.Warn("a broker group was removed before its settings were copied: check the retention of these topics, and the consumer groups",
				"removed", key, "topics", names[:min(len(names), 10)], "count", len(names), risk.Unprotected())
		}
	}
}

// refreshSources reads the list again if a group to copy from has deferred changes, which it may have applied.
func (j *joiner) refreshSources(ctx context.Context) {
	if slices.ContainsFunc(j.missing, func(name string) bool { return len(j.host.List()[name].Changes) > 0 }) {
		_ = j.host.Refresh(ctx) // the next attempt repeats it
	}
}

// isElsewhere reports whether an entry is a broker group of another process.
func (j *joiner) isElsewhere(key string) bool {
	return brokerlist.IsGroup(key) && key != j.env.Name && !(j.cfg.InCluster && j.host.List()[key].Embedded)
}

// uncopied returns the other broker groups that may have one of the items, and were not read for it.
func (j *joiner) uncopied(items ...item) []string {
	j.mu.Lock()
	copiedFrom := j.copiedFrom
	j.mu.Unlock()
	list := j.host.List()
	return slices.DeleteFunc(j.host.others(list), func(key string) bool {
		return !slices.ContainsFunc(items, func(it item) bool {
			return j.mayHave(list, key, it) && !slices.Contains(copiedFrom[it], key)
		})
	})
}

func (j *joiner) mayHave(list brokerlist.List, group string, it item) bool {
	if it == groupSettings() {
		return !slices.Contains(j.cfg.NewGroups, group)
	}
	return list[group].MayHave(it.topic)
}

// copySettings copies from the groups that respond, and leaves the remaining ones in j.missing.
func (j *joiner) copySettings(ctx context.Context, withGroups bool, topics []protocol.TopicConfig) error {
	want, items := Wanted{Groups: withGroups}, []item{}
	for _, c := range topics {
		want.Topics, items = append(want.Topics, c.Name), append(items, itemOf(c))
	}
	if withGroups {
		items = append(items, groupSettings())
	}
	missing, list := j.uncopied(items...), j.host.List()
	remote, readErr := readSources(want, list, func(visit Visitor) error {
		return j.host.visitListed(ctx, func(key string) bool { return slices.Contains(missing, key) && j.isElsewhere(key) }, visit)
	})
	sources := append(j.siblings(list, want), remote...)
	unread := func(it item) (keys []string, among []Source) {
		keys = j.uncopied(it)
		return keys, slices.DeleteFunc(slices.Clone(sources), func(src Source) bool { return !slices.Contains(keys, src.Name) })
	}

	var groups []protocol.GroupConfig
	read := make(map[item][]string)
	if withGroups {
		_, among := unread(groupSettings())
		groups, read[groupSettings()] = groupsOf(among, j.host.recentGroups())
	}
	origins := make(map[string]brokerlist.Origin)
	for _, c := range topics {
		keys, among := unread(itemOf(c))
		attributes, complete := attributesOf(c.Name, among)
		keys = slices.DeleteFunc(keys, func(key string) bool { return slices.Contains(complete, key) })
		origins[c.Name] = brokerlist.Origin{Incarnation: c.Incarnation, Attributes: attributes, Unread: strings.Join(keys, ";")}
		read[itemOf(c)] = complete
	}
	err := j.broker.Inherit(ctx, groups, origins)
	if err == nil {
		j.warnOfRemovals(topics)
		j.mu.Lock()
		for it := range read {
			read[it] = append(read[it], j.copiedFrom[it]...)
		}
		j.copiedFrom = read
		j.mu.Unlock()
	}
	j.missing = j.uncopied(items...)
	return cmp.Or(err, readErr)
}
