package namesrv

import (
	"context"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/node/settings"
	"github.com/pocketmq/pocketmq/protocol"
)

// UpdatableKeys lists the settings that can change while a name server runs.
func UpdatableKeys() []string {
	return []string{"enableAllTopicList", "enableTopicList", "notifyMinBrokerIdChanged", "orderMessageEnable", "scanNotActiveBrokerInterval"}
}

// liveSettings are the current values of the settings that have a RocketMQ name, except paths.
type liveSettings struct {
	table *settings.Table

	allTopicList, topicLists, notifyMinID, orderConf atomic.Bool

	port        settings.Value[int] // set once the server listens
	scan        settings.Value[time.Duration]
	scanChanged chan struct{} // capacity 1: the expiry loop has to reset its timer
}

func newSettings(cfg Config) *liveSettings {
	s := &liveSettings{scanChanged: make(chan struct{}, 1)}
	s.allTopicList.Store(true)
	s.topicLists.Store(true)
	s.orderConf.Store(true)
	s.notifyMinID.Store(cfg.NotifyMinBrokerID)
	s.scan.Set(cfg.Scan)
	s.table = settings.New(cfg.Name, "NameServerConfig", map[string]settings.Key{
		"deleteTopicWithBrokerRegistration": settings.Fixed("false"),
		"needWaitForService":                settings.Fixed("false"),
		"returnOrderTopicConfigToBroker":    settings.Fixed("true"),
		"supportActingMaster":               settings.Fixed("false"),

		"enableAllTopicList":       settings.Flag(&s.allTopicList),
		"enableTopicList":          settings.Flag(&s.topicLists),
		"listenPort":               {Get: func() string { return strconv.Itoa(s.port.Get()) }},
		"notifyMinBrokerIdChanged": settings.Flag(&s.notifyMinID),
		"orderMessageEnable":       settings.Flag(&s.orderConf),
		"scanNotActiveBrokerInterval": settings.Number(time.Millisecond, (24 * time.Hour).Milliseconds(), s.scan.Get, func(d time.Duration) {
			s.scan.Set(d)
			node.Signal(s.scanChanged)
		}),
	}, cfg.UpdatableKeys)
	return s
}

// disabled is the error of a topic list whose setting is false.
func disabled(key string) error {
	return protocol.Errorf(protocol.SystemError, "disable: %s was set to false", key)
}

// handleSettings registers the commands about the settings.
func (s *Server) handleSettings() {
	node.Handle(s.mux, s.updateNameServerConfig, access.Admin)
	node.Handle(s.mux, s.getNameServerConfig, access.Admin)
}

// updateNameServerConfig changes settings of this name server only.
//
// Differs: RocketMQ accepts any key, also one without effect, and rewrites its file.
func (s *Server) updateNameServerConfig(
	ctx context.Context, session *node.Session, q *protocol.UpdateNameServerConfigRequest,
) (*protocol.UpdateNameServerConfigResponse, error) {
	changed, err := s.settings.table.Update(ctx, q.Settings)
	if err != nil {
		s.cfg.Log.Warn("remote change of settings refused", "by", session.Remote)
		return nil, err
	}
	s.cfg.Log.Warn("settings changed until the next start", "settings", changed, "by", session.Remote)
	return &protocol.UpdateNameServerConfigResponse{}, nil
}

func (s *Server) getNameServerConfig(
	_ context.Context, _ *node.Session, _ *protocol.GetNameServerConfigRequest,
) (*protocol.GetNameServerConfigResponse, error) {
	return &protocol.GetNameServerConfigResponse{Settings: s.settings.table.Values()}, nil
}
