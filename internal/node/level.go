package node

import "log/slog"

// LostPeerLevel returns the level at which to log the loss of a peer. That is expected
// once the cluster is closing, and a warning before. closing is nil outside a cluster.
func LostPeerLevel(closing <-chan struct{}) slog.Level {
	select {
	case <-closing:
		return slog.LevelInfo
	default:
		return slog.LevelWarn
	}
}
