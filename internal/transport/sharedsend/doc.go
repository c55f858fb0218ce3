// Package sharedsend defines how a request that concurrent sends share falls back to single sends.
//
// An injected fault must act on one send, and an invalid message must fail no other. So a broker
// refuses the shared request, and the producer repeats each send alone. In memory the refusal and
// the repetition cross no link, so each send takes the virtual time that it would have taken alone.
package sharedsend
