// Package figure formats the numbers of the benchmarks' tables.
package figure

import (
	"fmt"
	"strconv"
)

// Format rounds to three digits.
func Format(v float64, unit string) string {
	rounded, _ := strconv.ParseFloat(fmt.Sprintf("%.3g", v), 64)
	if unit != "" {
		return fmt.Sprint(rounded, " ", unit)
	}
	digits := fmt.Sprintf("%.0f", rounded)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}
