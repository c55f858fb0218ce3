package settings

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/internal/concurrency/slowlock"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/protocol"
)

// Key is one setting.
type Key struct {
	Get func() string
	// Parse validates a new value and returns the function that applies it. It is nil if
	// the setting cannot change.
	Parse func(text string) (apply func(), err error)
}

// Table is the settings of one server. It is safe for concurrent use.
type Table struct {
	server, config string // for error texts; config is "" in an Open table
	keys           map[string]Key
	allowed        []string
	turn           slowlock.Mutex // serializes updates
}

// New returns a table in which the allowed keys may change. config names the struct whose
// UpdatableKeys they come from.
func New(server, config string, keys map[string]Key, allowed []string) *Table {
	return &Table{server, config, keys, allowed, slowlock.New()}
}

// Open returns a table in which every key with a Parse may change. Another key accepts the value
// that it has.
func Open(server string, keys map[string]Key) *Table {
	t := New(server, "", keys, nil)
	for _, name := range slices.Sorted(maps.Keys(keys)) {
		if keys[name].Parse != nil {
			t.allowed = append(t.allowed, name)
		}
	}
	return t
}

// Values returns all settings.
func (t *Table) Values() map[string]string {
	values := make(map[string]string, len(t.keys))
	for name, key := range t.keys {
		values[name] = key.Get()
	}
	return values
}

// Update applies lines of name=value, all or none, and returns the new values. Its errors
// are wire errors.
func (t *Table) Update(ctx context.Context, properties string) (map[string]string, error) {
	if len(t.allowed) == 0 {
		return nil, protocol.Errorf(protocol.NoPermission,
			"the settings of %s cannot be changed from outside, nothing was changed; allow some keys in %s.UpdatableKeys", t.server, t.config)
	}
	changes, values := make(map[string]func()), make(map[string]string)
	for line := range strings.Lines(properties) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' || line[0] == '!' {
			continue
		}
		name, text, _ := strings.Cut(line, "=")
		name, text = strings.TrimSpace(name), strings.TrimSpace(text)
		switch key, known := t.keys[name]; {
		case slices.Contains(t.allowed, name):
		case t.config == "" && known && key.Get() == text:
			changes[name] = func() {}
			continue
		case t.config == "":
			return nil, protocol.Errorf(protocol.NoPermission,
				"%q is not a setting that can change while %s runs, nothing was changed; those are %s, and others belong in the file of -c",
				truncate.Name(name), t.server, strings.Join(t.allowed, ", "))
		default:
			return nil, protocol.Errorf(protocol.NoPermission, "setting %q of %s cannot be changed, nothing was changed; %s.UpdatableKeys allows %s",
				truncate.Name(name), t.server, t.config, strings.Join(t.allowed, ", "))
		}
		apply, err := t.keys[name].Parse(text)
		if err != nil {
			return nil, protocol.Errorf(protocol.InvalidParameter, "setting %s of %s is %q, it %v; nothing was changed",
				name, t.server, truncate.Name(text), err)
		}
		changes[name], values[name] = apply, text
	}
	if len(changes) == 0 {
		return nil, protocol.Errorf(protocol.InvalidParameter, "the request to %s has no setting: send lines of name=value", t.server)
	}
	if err := t.turn.LockContext(ctx); err != nil {
		return nil, err
	}
	defer t.turn.Unlock()
	for _, name := range slices.Sorted(maps.Keys(changes)) {
		changes[name]()
	}
	return values, nil
}

// Fixed is a setting that cannot change.
func Fixed(value string) Key { return Key{Get: func() string { return value }} }

// Flag is a boolean setting.
func Flag(v *atomic.Bool) Key {
	return Key{
		Get: func() string { return strconv.FormatBool(v.Load()) },
		Parse: func(text string) (func(), error) {
			on := strings.EqualFold(text, "true")
			if !on && !strings.EqualFold(text, "false") {
				return nil, errors.New("must be true or false")
			}
			return func() { v.Store(on) }, nil
		},
	}
}

// Number is a setting that is written as a number of units, from 1 to limit.
func Number[T ~int | ~int64](unit T, limit int64, get func() T, set func(T)) Key {
	return Key{
		Get: func() string {
			if v := get(); v >= 0 {
				return strconv.FormatFloat(float64(v)/float64(unit), 'f', -1, 64)
			}
			return "-1" // none
		},
		Parse: func(text string) (func(), error) {
			n, err := strconv.ParseInt(text, 10, 64)
			if err != nil || n < 1 || n > limit {
				return nil, fmt.Errorf("must be an integer from 1 to %d", limit)
			}
			return func() { set(T(n) * unit) }, nil
		},
	}
}

// Value is a number that an update may change while requests read it.
type Value[T ~int | ~int64] struct{ v atomic.Int64 }

// NewValue returns a Value that holds v.
func NewValue[T ~int | ~int64](v T) *Value[T] {
	value := new(Value[T])
	value.Set(v)
	return value
}

// Get returns the current value.
func (v *Value[T]) Get() T { return T(v.v.Load()) }

// Set replaces the value.
func (v *Value[T]) Set(to T) { v.v.Store(int64(to)) }

// Key returns the Number of v.
func (v *Value[T]) Key(unit T, limit int64) Key { return Number(unit, limit, v.Get, v.Set) }
