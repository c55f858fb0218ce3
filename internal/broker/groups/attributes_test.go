package groups

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestAlterAttributes(t *testing.T) {
	type attrs = map[string]string
	for name, c := range map[string]struct{ update, want attrs }{
		"nothing":         {nil, attrs{"a": "1", "b": "2"}},
		"set and remove":  {attrs{"+c": "3", "-a": ""}, attrs{"b": "2", "c": "3"}},
		"plain names":     {attrs{"a": "4"}, attrs{"a": "4"}},
		"read and edited": {attrs{"a": "1", "b": "2", "+a": "5", "-b": ""}, attrs{"a": "5"}},
	} {
		assert.Equal(t, c.want, alter(attrs{"a": "1", "b": "2"}, c.update), name)
	}
}
