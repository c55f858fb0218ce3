package main

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestPriorityKeysAreHonoured(t *testing.T) {
	for text, want := range map[string]string{
		"priorityOrderAsc=false":                 "priorityOrderAsc=false",
		"popFromRetryProbabilityForPriority=0":   "popFromRetryProbabilityForPriority=0",
		"popFromRetryProbabilityForPriority=-5":  "popFromRetryProbabilityForPriority=0",
		"popFromRetryProbabilityForPriority=20":  "popFromRetryProbabilityForPriority=20",
		"popFromRetryProbabilityForPriority=150": "popFromRetryProbabilityForPriority=100",
	} {
		inDir(t, map[string]string{"broker": "brokerName=a\n" + text})
		got := call(t, "", "serve", "-print-config", "-c", "broker")
		assert.Contains(t, got.out, "\n"+want+"\n")
		assert.Empty(t, got.err)
	}
}
