package originprops

import (
	"bytes"
	"math"
	"strings"
)

// Origin is the encoded properties. The zero value applies to nothing.
type Origin string

// Of returns the origin of a cluster's messages.
func Of(cluster string) Origin {
	return Origin("CLUSTER\x01" + cluster + "\x02MSG_REGION\x01DefaultRegion\x02TRACE_ON\x01true\x02")
}

// Names returns the names of the properties.
func Names() [3]string { return [...]string{"CLUSTER", "MSG_REGION", "TRACE_ON"} }

// AppliesTo reports whether encoded properties lack the origin and can take it. Java reads
// their length as signed.
func (o Origin) AppliesTo(props []byte) bool {
	if n := len(props); o == "" || n+len(o) > math.MaxInt16 || n > 0 && props[n-1] != '\x02' {
		return false
	}
	for ; len(props) > 0; props = props[bytes.IndexByte(props, '\x02')+1:] {
		if bytes.HasPrefix(props, []byte("CLUSTER\x01")) {
			return false
		}
	}
	return true
}

// ForSQL returns the properties against which to evaluate a condition.
func (o Origin) ForSQL(props []byte, sql string) []byte {
	for _, name := range Names() {
		if strings.Contains(sql, name) && o.AppliesTo(props) {
			return append(props[:len(props):len(props)], o...)
		}
	}
	return props
}
