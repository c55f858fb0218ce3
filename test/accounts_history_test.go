package pocketmq_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// accountResources match the topic orders, the most specific first.
var accountResources = []string{"Topic:orders", "Topic:orders*", "Topic:o*", "Topic:*", "*"}

// modelAccount is zero for an account that does not exist.
type modelAccount struct {
	secret          string
	admin, disabled bool
	entries         [10]*pocketmq.Permission // by accountResources, and then their defaults
}

func (m modelAccount) maySend() bool {
	if m.secret == "" || m.disabled || m.admin {
		return m.admin && !m.disabled
	}
	for _, e := range m.entries {
		if e != nil && e.Actions[0] != "Sub" && e.SourceIPs == nil {
			return !e.Deny
		}
	}
	return false
}

func TestAccountHistories(t *testing.T) {
	testenv.Histories(t, testenv.Seeds(1, testenv.Size(3, 100)), func(t *testing.T, record *testenv.Run) {
		ctx, r := t.Context(), rand.New(rand.NewPCG(record.Seed, 0))
		cfg := pocketmq.ClusterConfig{Dir: t.TempDir(), ACL: shopACL(), Topics: map[string]int{"orders": 1}, Logger: record.Logger(), Groups: []pocketmq.BrokerGroup{
			{Name: "broker-a", Slaves: 2, Config: pocketmq.BrokerConfig{Failover: true, Replication: pocketmq.SyncReplication, Flush: pocketmq.SyncFlush,
				EnabledKeys: []string{"recallMessageEnable"}}},
		}}
		c, model, secrets := rig.Run(t, cfg), map[string]modelAccount{}, map[acl.Credentials]bool{}
		onAll := func(f func(group string, id int64) error) {
			for id := range int64(3) {
				require.NoError(t, f("broker-a", id))
			}
		}
		for step := range 60 {
			name, secret, slot, full := fmt.Sprint("user", r.IntN(2)), fmt.Sprint("secret", step), r.IntN(10), r.IntN(10) == 0
			m, admin, op := model[name], c.Admin(), r.IntN(14)
			if m.secret == "" && r.IntN(2) == 0 {
				op = 0
			}
			record.Op("operation %d on %s, slot %d, full disk %v", op, name, slot, full)
			var got, want error
			if m.secret == "" {
				want = pocketmq.ErrNotFound
			}
			onAll(func(group string, id int64) error { return c.FullDisk(group, id, full) })
			p := pocketmq.Permission{Resource: accountResources[slot%5], Default: slot >= 5, Actions: []string{[]string{"Pub", "Sub", "All"}[r.IntN(3)]}, Deny: r.IntN(3) == 0}
			switch op {
			case 0:
				got, want = admin.CreateAccount(ctx, pocketmq.AccountConfig{Name: name, SecretKey: acl.NewSecret(secret)}), nil
				if m.secret != "" {
					want = pocketmq.ErrExists
				}
				m.secret = secret
			case 1:
				got, m.secret = admin.UpdateAccount(ctx, name, pocketmq.AccountUpdate{SecretKey: acl.NewSecret(secret)}), secret
			case 2, 3:
				m.admin, m.disabled = r.IntN(4) == 0, r.IntN(4) == 0
				got = admin.UpdateAccount(ctx, name, pocketmq.AccountUpdate{Admin: &m.admin, Disabled: &m.disabled})
			case 4:
				got, want, m = admin.DeleteAccount(ctx, name), nil, modelAccount{}
			case 5, 6:
				if m.entries == (modelAccount{}).entries {
					want = pocketmq.ErrNotFound
				}
				got, m.entries[slot] = admin.DeletePermissions(ctx, name, p.Resource, p.Default), nil
			case 7:
				p.SourceIPs = []string{"192.0.2.0/24"}
				fallthrough
			default:
				got, m.entries[slot] = admin.SetPermissions(ctx, name, p), &p
			}
			onAll(func(group string, id int64) error { return c.FullDisk(group, id, false) })
			secrets[acl.NewCredentials(name, m.secret)] = true
			if full && op == 0 {
				want = pocketmq.ErrDiskFull
			}
			require.ErrorIs(t, got, want)
			if got == nil {
				model[name] = m
			}

			fault := r.IntN(20)
			record.Op("fault %d", fault)
			switch fault {
			case 0:
				onAll(c.PowerOff)
				fallthrough
			case 1:
				require.NoError(t, c.Close())
				c = rig.Run(t, cfg)
			case 2:
				master, err := c.WaitInSync(ctx, "broker-a")
				require.NoError(t, err)
				require.NoError(t, c.PowerOff("broker-a", master.ID()))
				time.Sleep(time.Minute)
				require.NoError(t, c.Restart(ctx, "broker-a", master.ID()))
			}
			for key := range maps.Keys(secrets) {
				m := model[key.AccessKey]
				for b := range c.Brokers() { // a slave checks access before its role
					err := rig.CallAs(t, c.Transport(), b, key, &protocol.RecallMessageRequest{Topic: "orders", Handle: "none"})
					require.Equal(t, m.maySend() && m.secret == key.SecretKey.Reveal(), !errors.Is(err, pocketmq.ErrAccessDenied), "%s at broker %d: %v", key.AccessKey, b.ID(), err)
				}
			}
		}
	})
}
