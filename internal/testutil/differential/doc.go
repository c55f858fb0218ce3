// Package differential compares PocketMQ with outcomes recorded from Apache RocketMQ. Only tests
// import it. It knows no protocol: a suite runs its scenarios and passes their [Outcomes].
//
// An outcome is a few lines of text, usually one per request, without IDs, ports or times. Lines
// are compared by number, so a scenario should yield the same number of lines at every server.
//
// # Commands
//
// The first two also exist for the gRPC scenarios in package rpc. Check a new recording with a second run.
//
//	go test ./internal/testutil/differential/wire -v -scenario REGEXP   shows both outcomes of some scenarios
//	go test ./internal/testutil/differential/wire -update               rewrites the list and its copy in the manual
//	.ci/long differential                                      starts Apache with default settings; fails if a recording has changed
//	ACCEPT=1 SCENARIO=REGEXP .ci/long differential             replaces these recordings, or all without SCENARIO
//
// # Files
//
// testdata/PROTOCOL.txt has Apache's outcomes. testdata/differences.txt is the one list of
// differences. docs/compatibility.md shows that list and the counts. An entry looks like this:
//
//	difference Invalid send
//	reason Apache responds with code 1, which producers retry.
//	modes default strict
//	scenario remoting/send/empty-body
//		- 1 send body= => 1
//		+ 1 send body= => 13
//
// The numbered lines pin both outcomes: "-" is Apache's line and "+" is PocketMQ's. A mode after
// the scenario's name restricts it to that mode. Each differing line belongs to one entry per mode.
//
// To list a scenario, write its "scenario" line without numbered lines, and run the replay with
// -update. The name may be a [path.Match] pattern. [Update] adds the lines that no other entry
// explains, and removes those that no longer differ. It puts the rest in the entry "fault".
//
// # Adding a protocol
//
// A suite has three parts. Package wire is the one for remoting.
//
//   - An importable package runs all scenarios against one server and returns their Outcomes.
//   - A test of the main module runs it against PocketMQ in each of [Modes], in virtual time. It
//     passes the results to [Check], or to [Update] if its -update flag is set.
//   - A test in interop/grpc runs it against Apache and passes the results to the helper record.
//     Its name begins with TestDifferential, so that ".ci/long differential" runs it.
package differential
