package recall

import (
	"encoding/base64"
	"errors"
	"slices"
	"strconv"
	"strings"
)

const version = "v1"

var errMalformed = errors.New("malformed recall handle: use the one from the send result")

// Handle identifies a timer message. Only UniqKey may contain spaces.
type Handle struct {
	Topic, Broker string
	Due           int64 // Unix milliseconds
	UniqKey       string
}

// String returns "v1 topic broker due key" in padded base64url.
func (h Handle) String() string {
	text := strings.Join([]string{version, h.Topic, h.Broker, strconv.FormatInt(h.Due, 10), h.UniqKey}, " ")
	return base64.URLEncoding.EncodeToString([]byte(text))
}

// separator joins the handles of a message that several brokers may have stored. It is
// not a character of base64url.
const separator = "."

// Extend returns a handle that also names the same message on other brokers. Parse
// does not understand it.
func Extend(handle string, brokers []string) string {
	h, err := Parse(handle)
	if err != nil {
		return handle
	}
	named := []string{h.Broker}
	for _, h.Broker = range brokers {
		if !slices.Contains(named, h.Broker) {
			named, handle = append(named, h.Broker), handle+separator+h.String()
		}
	}
	return handle
}

// ParseAll parses the result of Extend. It detects a truncated handle by the length of its
// key, which official clients and ours derive from an IPv4 or IPv6 address.
func ParseAll(s string) ([]Handle, error) {
	handles, err := ParseAny(s)
	if slices.ContainsFunc(handles, func(h Handle) bool { return len(h.UniqKey) != 32 && len(h.UniqKey) != 56 }) {
		return nil, errMalformed
	}
	return handles, err
}

// ParseAny is ParseAll for keys of any length, which gRPC clients choose.
func ParseAny(s string) (handles []Handle, _ error) {
	for part := range strings.SplitSeq(s, separator) {
		h, err := Parse(part)
		if err != nil {
			return nil, err
		}
		handles = append(handles, h)
	}
	return handles, nil
}

// Parse reverses Handle.String. Padding is optional, as in Java.
func Parse(s string) (Handle, error) {
	text, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(s, "="))
	fields := strings.SplitN(string(text), " ", 5)
	if err != nil || len(fields) < 5 || fields[0] != version {
		return Handle{}, errMalformed
	}
	due, err := strconv.ParseInt(fields[3], 10, 64)
	if err != nil {
		return Handle{}, errMalformed
	}
	return Handle{Topic: fields[1], Broker: fields[2], Due: due, UniqKey: fields[4]}, nil
}
