package conf

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/cli/format"
)

// Key is a setting of a config file, bound to the variable that holds it.
type Key struct {
	Name  string
	field string // what the library's errors call it, if they can name it
	set   func(text string) error
	get   func() string // the effective value; nil or "" = not printed
}

// findKey ignores case.
func findKey(keys []Key, name string) (Key, bool) {
	i := slices.IndexFunc(keys, func(k Key) bool { return strings.EqualFold(k.Name, name) })
	if i < 0 {
		return Key{}, false
	}
	return keys[i], true
}

// printedIf hides k from -print-config where it has no effect.
func (k Key) printedIf(applies bool) Key {
	if !applies {
		k.get = nil
	}
	return k
}

func boolKey(name, field string, v *bool) Key {
	return Key{name, field,
		func(text string) (err error) {
			*v, err = format.ParseBool(text)
			return err
		},
		func() string { return strconv.FormatBool(*v) }}
}

// noting returns k, which also records that it was given.
func (k Key) noting(given *bool) Key {
	set := k.set
	k.set = func(text string) error {
		*given = true
		return set(text)
	}
	return k
}

// fixedKey accepts only the value that describes what PocketMQ always does.
func fixedKey(name, value, remedy string) Key {
	return Key{Name: name, set: func(text string) error {
		if !strings.EqualFold(text, value) {
			return fmt.Errorf("only %s is supported: %s", value, remedy)
		}
		return nil
	}}
}

// refusedKey accepts no value.
func refusedKey(name, remedy string) Key {
	return Key{Name: name, set: func(string) error { return errors.New("not supported: " + remedy) }}
}

// choiceKey stores the index of the choice.
func choiceKey[T ~int | ~uint8](name string, v *T, choices ...string) Key {
	return Key{Name: name, get: func() string { return choices[*v] }, set: func(text string) error {
		i, err := format.OneOf(text, choices...)
		*v = T(i)
		return err
	}}
}

func nameKey(name, field string, v *string, example string) Key {
	return Key{name, field,
		func(text string) error {
			*v = text
			return format.CheckName(text, example)
		},
		func() string { return *v }}
}

func pathKey(name string, v *string) Key {
	return Key{Name: name, get: func() string { return *v }, set: func(text string) error {
		*v = format.ExpandHome(text)
		if text == "" {
			return errors.New("empty path")
		}
		return nil
	}}
}

func hostKey(ctx context.Context, name string, v *netip.Addr) Key {
	return Key{Name: name,
		set: func(text string) (err error) {
			*v, err = format.ParseHost(ctx, text)
			return err
		},
		get: func() string {
			if !v.IsValid() {
				return ""
			}
			return format.HostNamesOf(ctx).Restore(v.String())
		}}
}

// portKey holds none until it is set.
func portKey(name string, v *int) Key {
	return Key{Name: name, get: func() string { return strconv.Itoa(max(*v, 0)) }, set: func(text string) error {
		port, err := format.ParsePort(text)
		*v = int(port)
		return err
	}}
}

// countKey holds a positive number, or 0 for def.
func countKey(name, field string, v *int, def int) Key {
	return Key{name, field,
		func(text string) error { return format.ParsePositive(text, v) },
		func() string { return strconv.Itoa(cmp.Or(*v, def)) }}
}

// sizeKey holds a number of bytes, or 0 for def.
func sizeKey[N int | int64](name, field string, v *N, def N) Key {
	return Key{name, field,
		func(text string) error {
			n, err := format.ParseSize(text)
			if *v = N(n); int64(*v) != n {
				return errors.New("too large for this platform")
			}
			return err
		},
		func() string { return strconv.FormatInt(int64(cmp.Or(*v, def)), 10) }}
}

// limitKey is sizeKey that 0 and none disable.
func limitKey(name, field string, v *int64, def int64) Key {
	k := sizeKey(name, field, v, def)
	set := k.set
	k.set = func(text string) error {
		if text == "0" || format.IsNone(text) {
			*v = format.None
			return nil
		}
		return set(text)
	}
	return k
}

// durationKey holds a duration, or 0 for def. Plain numbers count in unit.
func durationKey(name, field string, v *time.Duration, def, unit time.Duration) Key {
	return Key{name, field,
		func(text string) (err error) {
			*v, err = format.ParseDuration(text, unit)
			return err
		},
		func() string { return format.FormatDuration(cmp.Or(*v, def), unit) }}
}

func topicsKey(name, field string, v *map[string]int) Key {
	return Key{name, field,
		func(text string) error {
			*v = make(map[string]int)
			return format.ParseTopics(text, *v)
		},
		func() string {
			var list []string
			for _, topic := range slices.Sorted(maps.Keys(*v)) {
				list = append(list, fmt.Sprintf("%s:%d", topic, (*v)[topic]))
			}
			return strings.Join(list, ";")
		}}
}

// IsSecretKey reports whether a key's value may hold a secret, which is never printed.
func IsSecretKey(name string) bool {
	return slices.ContainsFunc([]string{"secret", "password", "credential", "token", "authenticationuser", "accesskey"}, func(part string) bool {
		return strings.Contains(strings.ToLower(name), part)
	})
}
