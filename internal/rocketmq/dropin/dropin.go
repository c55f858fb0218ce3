package dropin

import (
	"errors"
	"net/netip"
	"regexp"

	"github.com/pocketmq/pocketmq/internal/faultinject/chaos"
)

// Server configures a server outside a Cluster. A name server then refuses a second broker with the
// name and ID of a connected one. A broker opens every setting that can change at run time to
// updates, and also its address in the routes.
type Server struct {
	Host  string        // in the routes, where a name is left for clients to look up
	Chaos *chaos.Engine // may be nil
}

// CheckHost accepts what clients could dial.
func CheckHost(host string) error {
	ip, err := netip.ParseAddr(host)
	if err == nil && !ip.IsUnspecified() || len(host) <= 253 && regexp.MustCompile(`^[\w.-]*[A-Za-z][\w.-]*$`).MatchString(host) {
		return nil
	}
	return errors.New("must be the IP address or host name that clients dial, without a port")
}
