//go:build !race

package rig

// RaceDetector says that this binary was built with -race.
const RaceDetector = false
