// Package rpc is the gRPC suite of package differential. Only tests import it.
//
// # Scenarios
//
// A file in the directory scenarios has the name of each scenario on a line, and its steps indented
// below it. Each step but "wait 3s" yields one line of the outcome:
//
//	tag-filter type=FIFO queues=2
//		send tag=a + tag=b .color=red
//		d: receive filter='a || b' -invisible_duration
//
// The topics $T and $U and the groups $G and $H exist, and $X does not. Each is unique to the
// scenario. Options after the name change $T (type, queues, write, perm) and $G (fifo, retries,
// backoff, disabled). By default $T has the type NORMAL and one queue.
//
// A step is a verb and its arguments. A verb is a call with the defaults of Java's SDK: see verbs.go.
// A prefix selects the client. Before its first call, p or q sends the settings of a producer, c or
// d those of a simple consumer, and x or y those of a push consumer. n and o send none.
//
// With the option lite, $T is a parent of lite topics and $G is bound to it. Messages then go to the
// lite topic l, and the default consumer is l. k and l are lite push consumers, and s is a lite simple
// consumer. lite=both also makes $U a parent and binds $H to $T. An option lite.* is an attribute of $G.
//
// The arguments change the defaults:
//
//	name=value   set a protobuf field, or a dotted path; quote spaces with '
//	-name        clear it
//	.name=value  set a user property
//	@name=value  set the header x-mq-name; @deadline is the call's
//	of=m2        refer to this message instead of the latest; m2#1 is its first handle
//	?name        also show this system property of received messages
//	?order       do not sort them
//	+            begin another message or entry of the request
//
// A resource is its name, a timestamp a duration from now, and a list has commas. The body of the nth
// message is mn. ${x*9} repeats a text, ${0x01} is bytes in hexadecimal, and ${gzip} or ${zlib} is
// the text "packed" in that format.
package rpc
