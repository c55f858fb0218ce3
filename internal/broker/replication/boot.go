package replication

import (
	"cmp"
	"crypto/rand"
)

// bootID is equal in two runs of a broker only if there was no reboot between them. Unsynced writes of the
// first run are then intact. A process outlives no reboot, so a random ID serves where the system has none.
var bootID = cmp.Or(machineBootID(), rand.Text())
