// Command launcher runs the image's broker as Apache's user. The image installs it with the setuid bit.
// The real user stays the same, so that mqshutdown can signal the broker.
package main

import (
	"errors"
	"fmt"
	"os"
	"syscall"

	"github.com/pocketmq/pocketmq/internal/cli/storeuser"
)

func main() {
	err := launch(os.Args)
	fmt.Fprintln(os.Stderr, "pocketmq:", err)
	os.Exit(1)
}

// launch returns only after a failure.
func launch(args []string) error {
	isBroker := len(args) > 1 && (args[1] == "mqbroker" || args[1] == "mqproxy")
	if !isBroker {
		return errors.New("the launcher runs only mqbroker and mqproxy")
	}
	if os.Geteuid() != storeuser.Apache {
		return fmt.Errorf("the store belongs to user %d, and the engine forbids a change of user: run the container as user %[1]d", storeuser.Apache)
	}
	return syscall.Exec("/usr/local/bin/pocketmq", args, os.Environ())
}
