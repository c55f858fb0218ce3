// Package chaostest runs the same small applications under chaos with each official client, and
// prints the time that chaos adds. Its flags select further cases and settings:
//
//	go test -v -run Chaos -args -chaos.cases . -chaos.settings '1 2 3:restart' -chaos.parallel 1
package chaostest
