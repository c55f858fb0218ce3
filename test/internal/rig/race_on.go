//go:build race

package rig

// RaceDetector says that this binary was built with -race: everything takes ten times as long.
const RaceDetector = true
