package conf

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/pocketmq/pocketmq/internal/faultinject/chaos"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
)

// The environment variables that are the defaults of -strict and -chaos.
const (
	StrictVariable = "POCKETMQ_STRICT"
	ChaosVariable  = "POCKETMQ_CHAOS"
)

// Strict returns the value of StrictVariable, or nil if it is unset.
func Strict(vars map[string]string) (*bool, error) {
	text := strings.TrimSpace(vars[StrictVariable])
	if text == "" {
		return nil, nil
	}
	on, err := strconv.ParseBool(text)
	if err != nil {
		return nil, fmt.Errorf("%s=%s: want true, false, 1 or 0", StrictVariable, truncate.Name(text))
	}
	return &on, nil
}

// applyVariables gives -strict and -chaos their defaults. Both concern only brokers, and a name
// server often shares their environment.
func (f *Flags) applyVariables(s *Settings) (err error) {
	if len(s.Brokers) == 0 {
		return nil
	}
	switch on, err := Strict(f.Vars); {
	case f.sets("pocketmq.strict"):
	case err != nil:
		return err
	case on != nil:
		f.ofBrokers = append(f.ofBrokers, assignment{"pocketmq.strict", strconv.FormatBool(*on)})
	}
	if text := strings.TrimSpace(f.Vars[ChaosVariable]); text != "" && !f.changed("chaos") {
		if f.Chaos, err = chaos.Parse(text); err != nil {
			return fmt.Errorf("%s: %w", ChaosVariable, err)
		}
	}
	return nil
}

// withChaosOrigin adds to a refusal of -chaos that the environment has set it.
func (f *Flags) withChaosOrigin(err error) error {
	if err == nil || !f.Chaos.On() || f.changed("chaos") || f.isScript {
		return err
	}
	return fmt.Errorf("%w; %s=%s sets -chaos, and -chaos off overrides it", err, ChaosVariable, truncate.Name(f.Vars[ChaosVariable]))
}
