// Package lesson runs the guided lessons of the demo. A lesson is a few steps on a small cluster
// of its own, with steady traffic. Each step reports what it has measured.
package lesson
