package migrate_test

import (
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/migrate"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/remoting"
)

// misadvertised starts two clusters on one network. The remote one advertises the address of the
// local one's broker, which has the same name and 20 messages.
func misadvertised(t *testing.T) (local cluster, remote pocketmq.AdminConfig) {
	network := pipenet.New()
	at := func(host string) cluster {
		cfg := orders(1, "a")
		cfg.Transport, cfg.Groups[0].Addrs, cfg.Groups[0].Config.AdvertiseAddr = remoting.NewTransport(host, network), []string{host + ":10911"}, "127.0.0.1"
		return start(t, cfg)
	}
	local = at("127.0.0.1")
	local.send(0, 20)
	time.Sleep(time.Second)
	return local, fromOutside(at("127.0.0.2"), network)
}

// fromOutside is the endpoint of c for another process, which dials the advertised addresses.
func fromOutside(c cluster, network remoting.Network) pocketmq.AdminConfig {
	endpoint := c.endpoint()
	endpoint.Transport = remoting.NewTransport("", network)
	return endpoint
}

func TestAnAddressThatLeadsToARestoredCopyIsRefused(t *testing.T) {
	bubble(t, func(t *testing.T) {
		network, dir := pipenet.New(), t.TempDir()
		at := func(host string) cluster {
			cfg := orders(1, "a")
			cfg.Transport, cfg.Groups[0].Addrs, cfg.Groups[0].Config.AdvertiseAddr = remoting.NewTransport(host, network), []string{host + ":10911"}, "127.0.0.1"
			cfg.Dir = filepath.Join(dir, host)
			return start(t, cfg)
		}
		remote := at("127.0.0.2")
		require.NoError(t, remote.Backup(t.Context(), filepath.Join(dir, "127.0.0.1")))
		time.Sleep(time.Second)
		at("127.0.0.1")
		_, err := migrate.Export(t.Context(), fromOutside(remote, network), io.Discard, migrate.Options{})
		assert.ErrorContains(t, err, "AdvertiseAddr")
	})
}

func TestAnAddressThatLeadsToAnotherBrokerIsRefused(t *testing.T) {
	for name, call := range map[string]func(t *testing.T, local, remote pocketmq.AdminConfig) (*migrate.Report, error){
		"to the source": func(t *testing.T, local, remote pocketmq.AdminConfig) (*migrate.Report, error) {
			return migrate.Run(t.Context(), local, remote, migrate.Options{})
		},
		"to the target": func(t *testing.T, local, remote pocketmq.AdminConfig) (*migrate.Report, error) {
			return migrate.Run(t.Context(), remote, local, migrate.Options{DryRun: true})
		},
		"to another namespace of the source": func(t *testing.T, local, remote pocketmq.AdminConfig) (*migrate.Report, error) {
			remote.Namespace = "new"
			return migrate.Run(t.Context(), local, remote, migrate.Options{})
		},
		"to a third cluster": func(t *testing.T, _, remote pocketmq.AdminConfig) (*migrate.Report, error) {
			from := start(t, orders(1))
			from.send(0, 1)
			return migrate.Run(t.Context(), from.endpoint(), remote, migrate.Options{})
		},
		"import": func(t *testing.T, _, remote pocketmq.AdminConfig) (*migrate.Report, error) {
			return migrate.Import(t.Context(), remote, strings.NewReader(`{"topic":"orders","body":"x"}`), migrate.ImportOptions{})
		},
		"backup": func(t *testing.T, _, remote pocketmq.AdminConfig) (*migrate.Report, error) {
			admin, err := pocketmq.NewAdmin(remote)
			require.NoError(t, err)
			require.NoError(t, admin.Start(t.Context()))
			defer admin.Close()
			_, _, err = admin.Backup(t.Context(), filepath.Join(t.TempDir(), "backup"), pocketmq.BackupOptions{})
			return nil, err
		},
		"export": func(t *testing.T, _, remote pocketmq.AdminConfig) (*migrate.Report, error) {
			return migrate.Export(t.Context(), remote, io.Discard, migrate.Options{})
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				local, remote := misadvertised(t)
				before, err := local.Admin().Topics(t.Context())
				require.NoError(t, err)
				_, err = call(t, local.endpoint(), remote)
				assert.ErrorIs(t, err, pocketmq.ErrInvalidConfig)
				assert.ErrorContains(t, err, "127.0.0.1:10911")
				assert.ErrorContains(t, err, "AdvertiseAddr")
				assert.Len(t, local.stored("orders"), 20)
				after, err := local.Admin().Topics(t.Context())
				require.NoError(t, err)
				assert.Equal(t, before, after)
			})
		})
	}
}

func TestAClusterIsRecognizedThroughAnotherTransport(t *testing.T) {
	bubble(t, func(t *testing.T) {
		network, cfg := pipenet.New(), orders(1)
		cfg.Transport = remoting.NewTransport("127.0.0.1", network)
		c := start(t, cfg)
		c.send(0, 3)
		to := c.endpoint()
		to.Transport = struct{ pocketmq.Transport }{to.Transport}
		_, err := migrate.Run(t.Context(), c.endpoint(), to, migrate.Options{})
		assert.ErrorIs(t, err, pocketmq.ErrInvalidConfig)
		assert.Len(t, c.stored("orders"), 3)
	})
}

func TestAReadOnlyBrokerIsVerifiedAtOnce(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from, to := start(t, configured(pocketmq.BrokerConfig{UpdatableKeys: []string{"brokerPermission"}})), start(t, orders(1))
		from.send(0, 1)
		from.publish(timer("timer", time.Hour))
		_, err := client.Call(t.Context(), from.connect(), from.Master("a").Addr(), &protocol.UpdateBrokerConfigRequest{Settings: "brokerPermission=4"})
		require.NoError(t, err)
		began := time.Now()
		assert.Equal(t, count(1, 1, 1), counts(t, from.moveTo(to), "orders").Messages)
		assert.Less(t, time.Since(began), time.Second)
	})
}
