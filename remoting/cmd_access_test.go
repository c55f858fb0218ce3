package remoting_test

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/remoting"
)

// The lists are what docs/reference/access.md promises. A new command that is in none needs a
// permission.
func TestEveryRequestCodeHasAnAccessRule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr := &capture{Transport: pocketmq.InMemory()}
		nobody := acl.Account{AccessKey: "nobody", SecretKey: acl.NewSecret("a")}
		user := acl.Account{AccessKey: "user", SecretKey: acl.NewSecret("b"), DefaultTopic: acl.Pub | acl.Sub, DefaultGroup: acl.Sub}
		c := mqtest.Run(t, pocketmq.ClusterConfig{Transport: tr, Topics: map[string]int{"T": 1}, ACL: &acl.Config{Accounts: []acl.Account{nobody, user}}})
		toBroker, toNameServer, _ := remoting.RequestsByReceiver()
		allowed := func(key acl.Credentials, requests []protocol.Request) (codes []protocol.Code) {
			session := protocol.Session{Remote: netip.MustParseAddrPort("127.0.0.1:1"), Credentials: key}
			broker, nameServer := protocol.FromBrokerConn(tr.broker.Connect(session)), protocol.FromNameServerConn(tr.nameServer.Connect(session))
			defer broker.Close()
			defer nameServer.Close()
			for _, q := range requests {
				server := nameServer
				if slices.Contains(toBroker, q) {
					server = broker
				}
				if _, err := server.Handle(t.Context(), q); !errors.Is(err, protocol.ErrAccessDenied) {
					codes = append(codes, q.Info().Code)
				}
			}
			return codes
		}
		requests := slices.Concat(toBroker, toNameServer)
		mqtest.Publish(t, c, slices.Repeat([]*pocketmq.Message{{Topic: "T", Body: []byte("x")}}, 8)...) // some examples name a position

		for _, key := range []acl.Credentials{{}, acl.NewCredentials("user", "a"), acl.NewCredentials("stranger", "a")} {
			assert.Equal(t, []protocol.Code{protocol.CodeGetRoute}, allowed(key, requests), "without an account: %v", key)
		}
		anyAccount := []protocol.Code{protocol.CodeGetRoute, protocol.CodeGetClusterInfo, protocol.CodeGetAbsentBrokers, protocol.CodeGetBrokerConfig}
		assert.ElementsMatch(t, anyAccount, allowed(nobody.Credentials(), requests), "without a permission")

		administrative := regexp.MustCompile(`\.(Create|Delete|Reset|Register|Clean|Clone|GetAll|Read(Replica|Backup|Snapshot)|Put|Wipe|Set|Update(Group|Broker|NameServer))`)
		byUser := allowed(user.Credentials(), requests)
		for _, q := range requests {
			if administrative.MatchString(fmt.Sprintf("%T", q)) {
				assert.NotContains(t, byUser, q.Info().Code, "%T is for admins", q)
			}
		}
		assert.Len(t, allowed(c.Credentials(), requests), len(requests), "an admin may do everything")
	})
}
