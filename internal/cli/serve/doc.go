// Package serve has the commands serve and demo, which run servers until a signal.
package serve
