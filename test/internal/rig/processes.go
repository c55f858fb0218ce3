package rig

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/protocol"
)

// Processes is a cluster whose servers share only a transport. Its brokers have the topic T.
type Processes struct {
	T         *testing.T
	Transport pocketmq.Transport
	Dir       string
	Config    pocketmq.BrokerConfig
	Names     pocketmq.NameServerConfig
	Servers   []*pocketmq.NameServer
	Brokers   map[string]*pocketmq.Broker
	Admin     *pocketmq.Admin
}

// StartProcesses starts one name server and the broker groups a and b, unless change adds servers.
func StartProcesses(t *testing.T, over pocketmq.Transport, change func(*Processes)) *Processes {
	p := &Processes{T: t, Transport: over, Dir: t.TempDir(), Servers: make([]*pocketmq.NameServer, 1), Brokers: make(map[string]*pocketmq.Broker)}
	p.Config = pocketmq.BrokerConfig{Transport: over, Topics: map[string]int{"T": 1}, MinFreeBytes: -1}
	p.Names = (pocketmq.NameServerConfig{Transport: over, Dir: p.Dir})
	if change != nil {
		change(p)
	}
	for i := range p.Servers {
		p.StartNameServer(i)
		p.Config.NameServers = append(p.Config.NameServers, p.Servers[i].Addr())
	}
	p.Start("a")
	p.Start("b")
	p.Admin = StartAdmin(t, pocketmq.AdminConfig{NameServers: p.Config.NameServers, Transport: over, Credentials: p.Config.Credentials})
	return p
}

// StartNameServer also restarts one.
func (p *Processes) StartNameServer(i int) {
	cfg := p.Names
	cfg.Name = "ns-" + string(rune('0'+i))
	if cfg.Dir != "" {
		cfg.Dir = filepath.Join(cfg.Dir, cfg.Name)
	}
	if old := p.Servers[i]; old != nil {
		cfg.Addr = old.Addr()
		require.NoError(p.T, old.Close())
	}
	s, err := pocketmq.NewNameServer(cfg)
	require.NoError(p.T, err)
	require.NoError(p.T, s.Start(p.T.Context()))
	p.T.Cleanup(func() { assert.NoError(p.T, s.Close()) })
	p.Servers[i] = s
}

func (p *Processes) Start(name string) *pocketmq.Broker { return p.StartMember(name, 0) }

func (p *Processes) StartMember(name string, id int64) *pocketmq.Broker {
	cfg := p.Config
	cfg.Name, cfg.ID, cfg.Dir = name, id, filepath.Join(p.Dir, name+string(rune('0'+id)))
	b, err := pocketmq.NewBroker(cfg)
	require.NoError(p.T, err)
	require.NoError(p.T, b.Start(p.T.Context()))
	p.T.Cleanup(func() { assert.NoError(p.T, b.Close()) })
	if id == 0 {
		p.Brokers[name] = b
	}
	return b
}

func (p *Processes) Stop(name string) {
	require.NoError(p.T, p.Brokers[name].Close())
	time.Sleep(time.Second)
}

func (p *Processes) Call(b *pocketmq.Broker, key acl.Credentials, q protocol.Request) error {
	return CallAs(p.T, p.Transport, b, key, q)
}

func (p *Processes) Send(b *pocketmq.Broker, key acl.Credentials) error {
	return p.Call(b, key, &protocol.SendMessageRequest{ProducerGroup: "p", Topic: "T", Body: make([]byte, 1000), BornTime: time.Now()})
}

func (p *Processes) Stored(name string) int64 {
	stats, err := p.Admin.TopicStats(p.T.Context(), "T") // another group may be stopped
	s, ok := stats[Queue("T", name, 0)]
	require.True(p.T, ok, "%s has the topic: %v", name, err)
	return s.MaxOffset - s.MinOffset
}

func (p *Processes) CreateAccount(name string, actions ...string) acl.Credentials {
	key := acl.NewCredentials(name, name+"-secret")
	require.NoError(p.T, p.Admin.CreateAccount(p.T.Context(), pocketmq.AccountConfig{Name: name, SecretKey: key.SecretKey}))
	require.NoError(p.T, p.Admin.SetPermissions(p.T.Context(), name, pocketmq.Permission{Resource: "Topic:T", Actions: actions}))
	return key
}

// MinOffset returns the first offset of the first queue of U.
func (p *Processes) MinOffset(name string) int64 {
	stats, _ := p.Admin.TopicStats(p.T.Context(), "U") // another group may be stopped
	require.Contains(p.T, stats, Queue("U", name, 0))
	return stats[Queue("U", name, 0)].MinOffset
}
