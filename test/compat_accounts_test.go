package pocketmq_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/mqtest"
)

func fixtureAccounts() []pocketmq.AccountStatus {
	return []pocketmq.AccountStatus{{Name: "former", Admin: true, Disabled: true}, {Name: "shop", Permissions: []pocketmq.Permission{
		{Resource: "Group:hr*", Actions: []string{"All"}, SourceIPs: []string{"10.0.0.0/8", "::1"}, Deny: true},
		{Resource: "*", Actions: []string{"Pub", "Get"}, Default: true},
	}}}
}

func accountsConfig(dir string, group pocketmq.BrokerGroup) pocketmq.ClusterConfig {
	return pocketmq.ClusterConfig{Dir: dir, Groups: []pocketmq.BrokerGroup{group}, ACL: new(acl.Config)}
}

func writeAccounts(t *testing.T, dir string, group pocketmq.BrokerGroup) fixture {
	c, err := pocketmq.StartCluster(t.Context(), accountsConfig(dir, group))
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, c.Close()) })
	admin := c.Admin()
	require.NoError(t, admin.CreateAccount(t.Context(), pocketmq.AccountConfig{Name: "revoked", SecretKey: acl.NewSecret("secret")}))
	for _, a := range fixtureAccounts() {
		require.NoError(t, admin.CreateAccount(t.Context(), pocketmq.AccountConfig{Name: a.Name, SecretKey: acl.NewSecret(`é"<`), Admin: a.Admin, Disabled: a.Disabled}))
		for _, p := range a.Permissions {
			require.NoError(t, admin.SetPermissions(t.Context(), a.Name, p))
		}
	}
	require.NoError(t, admin.DeleteAccount(t.Context(), "revoked"))
	return fixture{Cluster: c, t: t}
}

func verifyAccounts(t *testing.T, dir string, group pocketmq.BrokerGroup) {
	c := mqtest.Run(t, accountsConfig(dir, group))
	list, err := c.Admin().Accounts(t.Context())
	require.NoError(t, err)
	assert.Equal(t, fixtureAccounts(), list)
	p, err := c.StartProducer(t.Context(), pocketmq.ProducerConfig{Credentials: acl.NewCredentials("shop", `é"<`)})
	require.NoError(t, err)
	_, err = p.Send(t.Context(), &pocketmq.Message{Topic: "orders", Body: []byte("x")})
	assert.NoError(t, err)
}
