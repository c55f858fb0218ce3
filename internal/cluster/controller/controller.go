package controller

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/ha"
	"github.com/pocketmq/pocketmq/internal/faultinject/inject"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// Config configures a Controller.
type Config struct {
	Group     string
	Path      string // of the state file
	NoSync    bool
	Election  ha.ControllerConfig
	Transport protocol.Transport
	Watch     *node.Watch
	Log       *slog.Logger

	MinInSync    int  // BrokerConfig.MinInSyncReplicas
	ElectUnclean bool // BrokerConfig.ElectUncleanMaster

	// UncleanElection reports a master that may lack acknowledged messages.
	UncleanElection func(id, epoch int64)
	// ElectionStarted reports once that a running group has lost a master.
	ElectionStarted func(former, epoch int64, expired bool)
}

// NodeName returns the node name of a group's controller.
func NodeName(group string) string { return "controller/" + group }

// Controller keeps the address and state file of a group's controller across
// restarts. Java: ControllerManager.
type Controller struct {
	cfg   Config
	disk  store.Disk // paused with the controller
	state stateFile

	groupStarted    atomic.Bool
	saveErr         atomic.Pointer[error] // nil unless the last save failed
	uncleanReported int                   // unclean elections already reported; used by the server's goroutine
	replacedEpoch   int64                 // the last MasterEpoch whose end was reported; likewise

	mu      sync.Mutex // guards the fields below
	addr    string
	running *Instance
}

// Instance is a controller from one Start to the next Stop.
type Instance struct {
	*ha.ControllerServer
	Gate  inject.Gate
	tasks *node.Tasks
}

// New returns a stopped controller.
func New(cfg Config) *Controller {
	c := &Controller{cfg: cfg}
	c.openState()
	return c
}

// FirstStart is Start for a broker group that is starting. With Config.ElectUnclean it
// starts without a state if the stored one is corrupt.
func (c *Controller) FirstStart(ctx context.Context) error {
	if c.cfg.ElectUnclean {
		if err := c.setAsideCorruptState(); err != nil {
			return err
		}
	}
	return c.Start(ctx)
}

// Start loads the state and listens where the transport chooses.
// Calls of Start and Stop must not overlap.
func (c *Controller) Start(ctx context.Context) error {
	if c.Running() != nil {
		return fmt.Errorf("the controller of %s is running: call KillController first", c.cfg.Group)
	}
	server, err := ha.NewControllerServer(ha.ControllerServerConfig{Controller: c.cfg.Election, Store: c.state, OnEvent: c.onEvent})
	if err != nil {
		return fmt.Errorf("controller of %s: %w", c.cfg.Group, err)
	}
	c.disk.Release() // the previous instance may have stopped while paused
	in := &Instance{ControllerServer: server, Gate: inject.Gate{Disk: &c.disk}}
	l, err := in.Gate.Transport(c.cfg.Transport).ListenStream(ctx, protocol.Listen{Node: NodeName(c.cfg.Group)})
	if err != nil {
		return fmt.Errorf("controller of %s: %w", c.cfg.Group, err)
	}
	c.uncleanReported = len(server.State().Losses)
	in.tasks = node.NewTasks(context.WithoutCancel(ctx))
	in.tasks.Go(func(ctx context.Context) {
		if err := server.Serve(ctx, l); err != nil {
			c.cfg.Log.Error("controller failed", "err", err)
		}
	})
	c.mu.Lock()
	c.addr, c.running = l.Addr().String(), in
	c.mu.Unlock()
	c.cfg.Watch.Changed(node.Roles)
	c.cfg.Log.Info("controller started", "addr", c.Addr())
	return nil
}

// Stop ends the running instance, if there is one.
func (c *Controller) Stop() {
	c.mu.Lock()
	in := c.running
	c.running = nil
	c.mu.Unlock()
	if in != nil {
		in.Gate.Stop()
		in.tasks.Stop(nil)
		c.cfg.Watch.Changed(node.Roles)
	}
}

// Running returns the running instance, or nil.
func (c *Controller) Running() *Instance {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.running
}

// Lease is pocketmq.Lease.
type Lease struct {
	Master, Epoch int64
	End           time.Time
	Length        time.Duration
	Electing      bool
}

// Lease returns the master's lease, or false unless the controller runs. c may be nil.
func (c *Controller) Lease() (Lease, bool) {
	if c == nil {
		return Lease{}, false
	}
	in := c.Running()
	if in == nil {
		return Lease{}, false
	}
	s := in.State()
	return Lease{s.Master, s.MasterEpoch, in.LeaseEnd(), c.cfg.Election.Lease, s.Epoch > s.MasterEpoch}, true
}

// Addr returns the address at which the controller listens or last listened.
func (c *Controller) Addr() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.addr
}

// GroupStarted reports whether Group.AwaitStart has returned.
func (c *Controller) GroupStarted() bool { return c.groupStarted.Load() }

// Others returns the client addresses of the connected replicas other than id, and whether
// one of them could be elected.
func (c *Controller) Others(id int64) (addrs []string, electable bool) {
	in := c.Running()
	if in == nil {
		return nil, false
	}
	state := in.State()
	for _, r := range state.Replicas {
		if r.ID != id && in.Connected(r.ID) {
			addrs = append(addrs, r.ClientAddr)
			electable = electable || !r.Unclean && slices.Contains(state.Set, r.ID)
		}
	}
	return addrs, electable
}

// ClientAddr returns a replica's client address, or "" if it is unknown.
func (c *Controller) ClientAddr(id int64) string {
	if in := c.Running(); in != nil {
		for _, r := range in.State().Replicas {
			if r.ID == id {
				return r.ClientAddr
			}
		}
	}
	return ""
}

// Err returns the error of the last attempt to store the state, if that failed.
func (c *Controller) Err() error {
	if err := c.saveErr.Load(); err != nil {
		return *err
	}
	return nil
}

func (c *Controller) onEvent(e ha.ControllerEvent) {
	log, s := c.cfg.Log, e.State
	if e.Err != nil {
		log.Error("controller cannot store its state: elections are suspended", "err", e.Err, risk.Stalled())
		c.saveErr.Store(&e.Err)
		return
	}
	c.saveErr.Store(nil)
	if in := c.Running(); in != nil && c.GroupStarted() && s.Epoch > s.MasterEpoch && s.MasterEpoch > c.replacedEpoch {
		c.replacedEpoch = s.MasterEpoch
		c.cfg.ElectionStarted(s.Master, s.Epoch, !time.Now().Before(in.LeaseEnd()))
	}
	for _, l := range s.Losses[min(c.uncleanReported, len(s.Losses)):] {
		log.Error("unclean election: the new master may lack acknowledged messages", "broker", node.BrokerName(c.cfg.Group, l.ID), "epoch", l.Epoch,
			risk.Lost())
		c.cfg.UncleanElection(l.ID, l.Epoch)
	}
	c.uncleanReported = len(s.Losses)
	switch {
	case e.Lost <= 0:
		log.Info("controller state stored",
			"epoch", s.Epoch, "master", s.Master, "masterEpoch", s.MasterEpoch, "pending", s.Pending, "set", s.Set, "setEpoch", s.SetEpoch)
	case e.Stuck != "":
		log.Error("a broker has epochs or messages that the controller or the first master lacks: choose the master with Cluster.ElectUnclean",
			"epoch", e.Lost, "why", e.Stuck, risk.Stalled())
	}
	c.cfg.Watch.Changed(node.Roles)
}
