package filter

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/message"
)

// ErrSyntax reports an expression that cannot be parsed.
var ErrSyntax = errors.New("filter syntax error")

// TypeTag is the expression type of tag expressions. Java: ExpressionType.TAG.
const TypeTag = "TAG"

// IsTagType reports whether expressionType is "TAG" or "", both of which mean a tag
// expression. Java: ExpressionType.isTagType.
func IsTagType(expressionType string) bool {
	return expressionType == "" || expressionType == TypeTag
}

const separator = "||"

// Tags is a parsed tag expression. The zero value matches every message. It
// is immutable and safe for concurrent use. Java: SubscriptionData.
type Tags struct {
	list  []string // sorted, unique; nil = all
	codes []int32  // sorted, unique
}

// ParseTags parses a tag expression. "", "*" and an expression of only spaces match every
// message. Any other expression is a list of tags separated by "||". Each tag is trimmed
// of characters up to U+0020, like Java's String.trim, and empty tags are skipped. Within
// a list, "*" is an ordinary tag. An expression of only separators fails with ErrSyntax.
// Java: FilterAPI.buildSubscriptionData.
func ParseTags(expr string) (Tags, error) {
	if expr == "" || expr == "*" {
		return Tags{}, nil
	}
	if strings.Trim(expr, "|") == "" && len(expr)%len(separator) == 0 {
		return Tags{}, fmt.Errorf("%w: tag expression %.150q has separators but no tag; write \"TagA || TagB\", or \"*\" for all", ErrSyntax, expr)
	}
	var t Tags
	for part := range strings.SplitSeq(expr, separator) {
		if tag := strings.TrimFunc(part, func(r rune) bool { return r <= ' ' }); tag != "" {
			t.list = append(t.list, tag)
			t.codes = append(t.codes, message.TagHash(tag))
		}
	}
	slices.Sort(t.list)
	slices.Sort(t.codes)
	t.list, t.codes = slices.Compact(t.list), slices.Compact(t.codes)
	return t, nil
}

// All reports whether every message matches.
func (t Tags) All() bool { return t.list == nil }

// List returns the tags, sorted and unique, or nil if All is true. The caller owns the
// slice.
func (t Tags) List() []string { return slices.Clone(t.list) }

// Codes returns the tags' hashes (Java's String.hashCode), sorted and unique, or nil if
// All is true. Tags with equal hashes share one code. The caller owns the slice.
func (t Tags) Codes() []int32 { return slices.Clone(t.codes) }

// MatchCode reports whether a message with this tag hash may have one of the tags. Brokers
// use it. Only the low 32 bits count.
// Java: ExpressionMessageFilter.isMatchedByConsumeQueue.
func (t Tags) MatchCode(tagsCode int64) bool {
	if t.list == nil {
		return true
	}
	return slices.Contains(t.codes, int32(tagsCode))
}

// MatchTag reports whether tag matches exactly. Clients use it. "" stands for a message
// without a tag, which matches only if All is true.
// Java: PullAPIWrapper.processPullResult.
func (t Tags) MatchTag(tag string) bool {
	if t.list == nil {
		return true
	}
	return tag != "" && slices.Contains(t.list, tag)
}
