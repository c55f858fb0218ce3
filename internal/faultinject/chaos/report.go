package chaos

import (
	"fmt"
	"slices"
	"strings"
)

// injected is a Fault with what its report needs.
type injected struct {
	Fault
	kind    kinds
	message *tracked
	spec    Spec
}

// Status returns the injected faults, oldest first, and their report. That lists the sends that
// were not repeated, then the other faults that have reached the application, and then the rest.
func (e *Engine) Status() (faults []Fault, report string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	var unrepeated, reached, others, advice []string
	for _, f := range e.faults {
		faults = append(faults, f.Fault)
		switch line := f.Kind + ": " + f.Text; {
		case f.message.unrepeated.has(f.kind):
			unrepeated = append(unrepeated, line+" The send was not repeated, so its caller got the error.")
			f.spec.kinds &^= sendFailure
			advice = []string{fmt.Sprintf("Clients do not retry every send. If that caller is the test itself, "+
				"repeat the send, or leave out failed sends with the setting %v", f.spec)}
		case f.message.reached.has(f.kind):
			reached = append(reached, line)
		default:
			others = append(others, line)
		}
	}
	var lines []string
	if first := slices.Concat(unrepeated, reached, advice); len(first) > 0 {
		lines = append([]string{"These faults reached the application, and can also occur in production:"}, first...)
	}
	if len(others) > 0 {
		lines = slices.Concat(lines, []string{"The broker saw no effect of these faults, which can also occur in production:"}, others)
	}
	return faults, strings.Join(lines, "\n")
}
