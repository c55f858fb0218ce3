package metrics

import (
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
)

// MaxSeries limits the keys of a Series.
const MaxSeries = 10_000

// Overflow stands for the names beyond MaxSeries. It is not a legal topic or group name.
const Overflow = "(other)"

// Key labels a series. Unused parts are empty.
type Key struct{ Topic, Group string }

// Series holds the instruments V of each Key. The zero value is empty.
type Series[V any] struct {
	mu     sync.RWMutex // guards the maps; a leaf
	values map[Key]*V
	groups map[string]map[string]struct{} // by topic: the groups of its keys, except ""
}

// At returns the instruments of a key, which it creates if necessary. Beyond MaxSeries,
// new keys share those of Overflow. It allocates only for a new key.
func (s *Series[V]) At(k Key) *V {
	if v := s.Find(k); v != nil {
		return v
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.values[k] == nil && len(s.values) >= MaxSeries {
		k = k.Overflow()
	}
	v := s.values[k]
	if v == nil {
		if s.values == nil {
			s.values, s.groups = make(map[Key]*V), make(map[string]map[string]struct{})
		}
		v = new(V)
		k = Key{strings.Clone(k.Topic), strings.Clone(k.Group)} // do not retain a request
		s.values[k] = v
		if k.Group != "" {
			if s.groups[k.Topic] == nil {
				s.groups[k.Topic] = make(map[string]struct{})
			}
			s.groups[k.Topic][k.Group] = struct{}{}
		}
	}
	return v
}

// Overflow returns the key that replaces k beyond MaxSeries.
func (k Key) Overflow() Key {
	if k.Group == "" {
		return Key{Topic: Overflow}
	}
	return Key{Overflow, Overflow}
}

// Find returns the instruments of a key, or nil.
func (s *Series[V]) Find(k Key) *V {
	s.mu.RLock()
	v := s.values[k]
	s.mu.RUnlock()
	return v
}

// All yields the series in no particular order. It holds no lock while it yields.
func (s *Series[V]) All() iter.Seq2[Key, *V] {
	return func(yield func(Key, *V) bool) {
		s.mu.RLock()
		keys := slices.Collect(maps.Keys(s.values))
		s.mu.RUnlock()
		for _, k := range keys {
			if v := s.Find(k); v != nil && !yield(k, v) {
				return
			}
		}
	}
}

// DeleteFunc removes the series for which gone returns true, except that of Overflow.
func (s *Series[V]) DeleteFunc(gone func(Key) bool) {
	for k := range s.All() {
		if k.Topic != Overflow && gone(k) {
			s.mu.Lock()
			s.deleteLocked(k)
			s.mu.Unlock()
		}
	}
}

func (s *Series[V]) deleteLocked(k Key) {
	delete(s.values, k)
	delete(s.groups[k.Topic], k.Group)
	if len(s.groups[k.Topic]) == 0 {
		delete(s.groups, k.Topic)
	}
}

// DeleteGroup removes the series of a group, except that of Overflow. It visits each topic once.
func (s *Series[V]) DeleteGroup(group string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for topic := range s.groups {
		if topic != Overflow {
			s.deleteLocked(Key{topic, group})
		}
	}
}

// DeleteTopic removes the series of a topic, except that of Overflow. It visits no others.
func (s *Series[V]) DeleteTopic(topic string) {
	if topic == Overflow {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.values, Key{Topic: topic})
	for group := range s.groups[topic] {
		delete(s.values, Key{topic, group})
	}
	delete(s.groups, topic)
}

// Compare orders keys by group and topic.
func (k Key) Compare(other Key) int {
	if c := strings.Compare(k.Group, other.Group); c != 0 {
		return c
	}
	return strings.Compare(k.Topic, other.Topic)
}
