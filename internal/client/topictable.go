package client

import (
	"iter"
	"sync"
)

// topicTable is a map by topic that is read without a lock. Unlike a table, a change does
// not copy it, because there may be thousands of topics. The zero value is empty and ready.
type topicTable[V any] struct{ m sync.Map }

func (t *topicTable[V]) get(topic string) (V, bool) {
	v, ok := t.m.Load(topic)
	value, _ := v.(V)
	return value, ok
}

func (t *topicTable[V]) put(topic string, v V) { t.m.Store(topic, v) }

func (t *topicTable[V]) remove(topic string) { t.m.Delete(topic) }

// all may or may not reflect concurrent changes.
func (t *topicTable[V]) all() iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		t.m.Range(func(topic, v any) bool { return yield(topic.(string), v.(V)) })
	}
}

func (t *topicTable[V]) topics() (names []string) {
	for name := range t.all() {
		names = append(names, name)
	}
	return names
}
