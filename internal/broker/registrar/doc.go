// Package registrar keeps a broker registered with every name server, and learns
// from the responses where the master of its group is. It also brings auto-created
// topics to the other masters. Java: BrokerOuterAPI.
//
// It sends the whole topic table every BrokerRegister and after any uncertain outcome, and
// otherwise only changes: a whole table with a new version restores wiped write permissions.
//
// A master that auto-creates a topic announces the whole route before it registers its own part,
// so a sharding key picks the queue that it will keep. It then queries the other masters.
//
// Black-box tests: test/broker_register_test.go, test/namesrv_restart_test.go.
package registrar
