package size

import (
	"fmt"
	"strings"
)

// MiB returns bytes in MiB, with one decimal below 100. Only 0 bytes are "0 MiB".
func MiB(bytes int64) string {
	if bytes <= 0 || bytes >= 100<<20 {
		return fmt.Sprintf("%d MiB", bytes>>20)
	}
	figure := fmt.Sprintf("%.1f", max(float64(bytes)/(1<<20), 0.1))
	return strings.TrimSuffix(figure, ".0") + " MiB"
}
