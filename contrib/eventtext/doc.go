// Package eventtext describes a cluster's events in words, as the web console does.
//
//	cfg.OnEvent = func(e pocketmq.Event) { log.Print(eventtext.Sentence(e)) }
//
// Applications need this package only to log events as sentences.
package eventtext
