// Package wire is the remoting suite of package differential. Only tests import it. It builds
// requests from raw header fields and JSON members, so that any of them can be missing or wrong.
//
// # Scenarios
//
// A file in the directory scenarios has the name of each scenario on a line, and its steps indented
// below it. Each step yields one line of the outcome:
//
//	tag-filter
//		send .TAGS=a
//		b: pull subscription='a || b' -subVersion +minOffset
//
// A step is a verb and its arguments. A verb is a request with the defaults of Java's client: see
// verbs.go. These prefixes may precede it:
//
//	b:           use the connections of client b, not of client a
//	5x           send it five times, and show the last response
//	until        repeat it until it returns messages, for at most 20 s
//	start        do not wait for the response; the step "finish" does
//
// The arguments change the defaults:
//
//	name=value   set a header field or JSON member; quote spaces with '
//	-name        omit it
//	.NAME=value  set a message property
//	body=text    set the raw body. The default of the nth message is mn
//	item='...'   add a message with this body and these properties to a batch
//	of=m2        refer to this message instead of the latest; m2#1 is its first delivery
//	@code=10     set the frame's code; also @version, @language, @binary, @oneway and @secret
//	+name        show this field, member, property or attribute; a.*.b is a path
//	?name        show only whether it is present
//	~text        show whether the remark contains this text
//	!name        do not show it
//
// The other steps are "wait 3s", "close", "expect CODE 5s" for a request from the broker, and
// "forget", which discards those requests. After "refuse" the client responds to them with code 1.
//
// # Variables
//
// A name in capitals, such as $T or $G, is unique to the scenario. The topic $T exists and has two
// queues. $client is the client's ID, and $now the time in milliseconds. The names in messages.go
// refer to the latest message that was sent or delivered. ${now+500} adds to a number, ${T:127} pads
// a name, ${x*9} repeats a text, and ${0x01} is bytes in hexadecimal.
package wire
