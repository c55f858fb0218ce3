package access

import (
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/transport/memnet"
	"github.com/pocketmq/pocketmq/protocol"
)

func TestTheMostSpecificEntryDecides(t *testing.T) {
	secret := acl.NewSecret("s")
	p := NewPolicy(&acl.Config{Accounts: []acl.Account{
		{AccessKey: "user", SecretKey: secret, Groups: map[string]acl.Perm{"G*": acl.Sub, "Gx": acl.Deny}, Topics: map[string]acl.Perm{
			"*": acl.Sub, "a*": acl.Deny, "ab*": acl.Sub, "abc": acl.Pub, "%DLQ%*": acl.Deny, "%DLQ%H": acl.Sub, "TRANS_CHECK_MAX_TIME_TOPIC": acl.Sub,
		}},
		{AccessKey: "admin", SecretKey: secret, Admin: true, Topics: map[string]acl.Perm{"a": acl.Deny}},
	}})
	for account, readable := range map[string]map[string]bool{
		"user": {
			"x": true, "a": false, "abd": true, "abc": false, "": false,
			"%RETRY%G": true, "%RETRY%Gx": false, "%RETRY%H": false, "%DLQ%G": false, "%DLQ%H": true,
			"SCHEDULE_TOPIC_XXXX": false, "rmq_sys_x": false, "TRANS_CHECK_MAX_TIME_TOPIC": true,
		},
		"admin": {"x": true, "a": false, "%RETRY%G": true, "SCHEDULE_TOPIC_XXXX": true},
	} {
		c := p.Identify(t.Context(), netip.Addr{}, acl.NewCredentials(account, "s"))
		for topic, want := range readable {
			assert.Equal(t, want, c.Topic(topic, acl.Sub) == nil, "%s reads %q", account, topic)
		}
	}
}

func TestTrustedAddressesNeedNoSecret(t *testing.T) {
	p := NewPolicy(&acl.Config{
		TrustedAddrs: []string{"10.1.*.*, 10.2.0.{1,5}", "10.3.0.0/24", "fd00::1"},
		Accounts:     []acl.Account{{AccessKey: "user", SecretKey: acl.NewSecret("s"), TrustedAddrs: []string{"192.168.0.1-20"}}},
	})
	const denied, user, admin = 0, 1, 2
	for addr, want := range map[string]int{
		"10.1.7.7": admin, "::ffff:10.1.7.7": admin, "10.2.0.5": admin, "10.3.0.9": admin, "fd00::1": admin, "192.168.0.20": user,
		"10.2.0.4": denied, "10.3.1.9": denied, "192.168.0.21": denied, "fd00::a01:707": denied,
	} {
		c := p.Identify(t.Context(), netip.MustParseAddr(addr), acl.NewCredentials("user", "wrong"))
		assert.Equal(t, [2]bool{want >= user, want == admin}, [2]bool{c.Known(), c.IsAdmin()}, addr)
	}
}

func TestSilentStreamsDoNotLockOutAMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		member := acl.Account{AccessKey: "member", SecretKey: acl.NewSecret("s"), Admin: true}
		plain := memnet.New()
		secured := Transport(plain, member.Credentials(), NewPolicy(&acl.Config{Accounts: []acl.Account{member}}))
		ln, err := secured.ListenStream(t.Context(), protocol.Listen{Node: "master"})
		require.NoError(t, err)
		defer ln.Close()
		to, start := protocol.Dial{Addr: ln.Addr().String()}, time.Now()
		for range maxHandshakes + 10 {
			silent, err := plain.DialStream(t.Context(), to)
			require.NoError(t, err)
			defer silent.Close()
			synctest.Wait()
		}
		dialled, err := secured.DialStream(t.Context(), to)
		require.NoError(t, err)
		defer dialled.Close()
		accepted, err := ln.Accept()
		require.NoError(t, err)
		defer accepted.Close()
		assert.Zero(t, time.Since(start))

		time.Sleep(2 * handshakeTimeout) // its deadline does not outlast it
		_, err = dialled.Write([]byte{7})
		require.NoError(t, err)
		got, err := exchange(accepted, nil, 1)
		require.NoError(t, err)
		assert.Equal(t, []byte{7}, got)
	})
}
