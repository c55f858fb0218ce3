// Package listen opens TCP ports, keeps the addresses of a cluster's nodes across their restarts,
// and describes a port that several servers share.
package listen
