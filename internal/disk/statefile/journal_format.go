package statefile

import (
	"bytes"
	"fmt"
	"slices"
)

const (
	// recordPrefix starts a record with the checksum of its content.
	recordPrefix = "%08x "
	prefixSize   = len("00000000 ")
)

// baseOf is the first record of a journal that continues data.
func baseOf(data []byte) []byte {
	return fmt.Appendf(nil, `{"size":%d,"crc32c":"%08x"}`, len(data), checksum(data))
}

func appendRecord(out, content []byte) []byte {
	out = fmt.Appendf(out, recordPrefix, checksum(content))
	return append(append(out, content...), '\n')
}

// journalCopy is what one file of a journal holds.
type journalCopy struct {
	records [][]byte // before the first invalid line
	valid   int      // lines, including those after an invalid one
	lines   int
}

func decodeJournal(raw []byte) (c journalCopy) {
	for line := range bytes.Lines(raw) {
		line, complete := bytes.CutSuffix(line, []byte{'\n'})
		if complete && len(line) >= prefixSize && string(line[:prefixSize]) == fmt.Sprintf(recordPrefix, checksum(line[prefixSize:])) {
			c.valid++
			if len(c.records) == c.lines {
				c.records = append(c.records, line[prefixSize:])
			}
		}
		c.lines++
	}
	return c
}

// clean reports whether all lines are valid.
func (c journalCopy) clean() bool { return c.valid == c.lines }

// corrupt reports damage that a torn write does not explain.
func (c journalCopy) corrupt() bool { return len(c.records) == 0 || c.lines > len(c.records)+1 }

// covers reports whether c has every record that other shows to be committed.
func (c journalCopy) covers(other journalCopy) bool {
	if !c.clean() && !other.clean() { // a crash tears one copy, so the other has lost a record
		return len(c.records) > other.valid
	}
	return len(c.records) >= other.valid
}

// changesOf returns the changes that the copies of a journal add to the content that base
// identifies. ok is false if committed changes may be missing.
func changesOf(base []byte, copies []journalCopy) (changes [][]byte, ok bool) {
	current := slices.DeleteFunc(slices.Clone(copies), func(c journalCopy) bool {
		return len(c.records) > 0 && !bytes.Equal(c.records[0], base)
	})
	if !slices.ContainsFunc(current, func(c journalCopy) bool { return len(c.records) > 0 }) {
		return nil, len(copies) == 0 || len(current) < len(copies) // none, or an obsolete one
	}
	for i, c := range current {
		if !c.corrupt() && (len(current) == 1 || c.covers(current[1-i])) {
			return c.records[1:], true
		}
	}
	return nil, false
}
