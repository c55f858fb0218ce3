package truncate

import (
	"fmt"
	"io"
	"os"
	"strings"
)

// Name limits s to 150 bytes, which leaves every legal topic name whole.
func Name(s string) string { return To(s, 150) }

// To limits s to n bytes and marks a cut with "...".
func To(s string, n int) string {
	if len(s) <= n {
		return s
	}
	return strings.ToValidUTF8(s[:n], "") + "..."
}

// Message shortens an error text of over 4,000 bytes to 1,000. It cuts the middle, because the
// operation comes before a repeated value and the fix after it.
func Message(s string) string {
	const head, tail = 600, 400
	if len(s) <= 4000 {
		return s
	}
	return To(s, head) + strings.ToValidUTF8(s[len(s)-tail:], "")
}

// Error returns err with its text limited as by Message. It wraps err.
func Error(err error) error {
	if err != nil {
		if text := err.Error(); Message(text) != text {
			return clipped{Message(text), err}
		}
	}
	return err
}

type clipped struct {
	text string
	err  error
}

func (c clipped) Error() string { return c.text }
func (c clipped) Unwrap() error { return c.err }

// ReadFile reads a file that a user names. It refuses one of more than mib MiB without reading
// it whole. kind is what the file should be, such as "a PEM file".
func ReadFile(path string, mib int, kind string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, int64(mib)<<20+1))
	if len(data) > mib<<20 {
		return nil, fmt.Errorf("%s is larger than %d MiB: want %s", path, mib, kind)
	}
	return data, err
}
