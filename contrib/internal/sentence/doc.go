// Package sentence describes a cluster's events in texts that the console can translate.
package sentence
