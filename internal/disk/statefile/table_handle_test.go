package statefile_test

import (
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/disk/statefile"
)

// addReachable adds a type to found, and those of its fields, elements and signatures.
func addReachable(found map[reflect.Type]bool, t reflect.Type) {
	if found[t] {
		return
	}
	found[t] = true
	for method := range t.Methods() {
		addReachable(found, method.Type)
	}
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map, reflect.Chan:
		addReachable(found, t.Elem())
	case reflect.Struct:
		for field := range t.Fields() {
			addReachable(found, field.Type)
		}
	case reflect.Func:
		for in := range t.Ins() {
			addReachable(found, in)
		}
		for out := range t.Outs() {
			addReachable(found, out)
		}
	}
}

// Each package that imports these types would compile Table again.
func TestTopicsAndGroupsDoNotExposeTheGenericTable(t *testing.T) {
	found := make(map[reflect.Type]bool)
	addReachable(found, reflect.TypeFor[*topics.Table]())
	addReachable(found, reflect.TypeFor[*groups.Settings]())
	own := reflect.TypeFor[statefile.Table[int]]().PkgPath()
	for reached := range found {
		isTable := reached.PkgPath() == own && strings.HasPrefix(reached.Name(), "Table[")
		assert.False(t, isTable, "%v is reachable: hold a Handle instead", reached)
	}
}
