package namesrv

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/disk/datadir"
	"github.com/pocketmq/pocketmq/internal/namesrv/kvconfig"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/protocol"
)

func openKV(cfg Config) (*kvconfig.Table, error) {
	file := ""
	if cfg.Dir != "" {
		if info, err := os.Stat(cfg.Dir); err == nil && !info.IsDir() {
			return nil, fmt.Errorf("%s is a file; NameServerConfig.Dir must be a directory or a path that does not exist yet", cfg.Dir)
		}
		file = filepath.Join(cfg.Dir, datadir.KVConfig)
	}
	return kvconfig.Open(kvconfig.Options{File: file, NoSync: cfg.NoSync, Logger: cfg.Log})
}

// InheritOrders gives a name server that has never stored a topic's order those of another one.
func (s *Server) InheritOrders(from *Server) error {
	return s.kv.Inherit(from.kv, protocol.NamespaceOrderTopic)
}

// handleKV registers the commands about the KV configuration.
func (s *Server) handleKV() {
	node.Handle(s.mux, s.putKVConfig, access.Admin)
	node.Handle(s.mux, s.getKVConfig, access.Admin)
	node.Handle(s.mux, s.deleteKVConfig, access.Admin)
	node.Handle(s.mux, s.listKVConfig, access.Admin)
}

func (s *Server) putKVConfig(_ context.Context, _ *node.Session, q *protocol.PutKVConfigRequest) (*protocol.PutKVConfigResponse, error) {
	changed, err := s.kv.Put(q.Namespace, q.Key, q.Value)
	if err != nil {
		return nil, err
	}
	if changed {
		s.cfg.Log.Info("KV configuration changed", "namespace", truncate.Name(q.Namespace), "key", truncate.Name(q.Key), "value", truncate.Name(q.Value))
		s.orderChanged(q.Namespace, q.Key)
	}
	return &protocol.PutKVConfigResponse{}, nil
}

func (s *Server) getKVConfig(_ context.Context, _ *node.Session, q *protocol.GetKVConfigRequest) (*protocol.GetKVConfigResponse, error) {
	value, ok := s.kv.Get(q.Namespace, q.Key)
	if !ok {
		return nil, protocol.Errorf(protocol.QueryNotFound, "No config item, Namespace: %s Key: %s", truncate.Name(q.Namespace), truncate.Name(q.Key))
	}
	return &protocol.GetKVConfigResponse{Value: value}, nil
}

func (s *Server) deleteKVConfig(_ context.Context, _ *node.Session, q *protocol.DeleteKVConfigRequest) (*protocol.DeleteKVConfigResponse, error) {
	deleted, err := s.kv.Delete(q.Namespace, q.Key)
	if err != nil {
		return nil, err
	}
	if deleted {
		s.cfg.Log.Info("KV configuration deleted", "namespace", truncate.Name(q.Namespace), "key", truncate.Name(q.Key))
		s.orderChanged(q.Namespace, q.Key)
	}
	return &protocol.DeleteKVConfigResponse{}, nil
}

func (s *Server) listKVConfig(_ context.Context, _ *node.Session, q *protocol.ListKVConfigRequest) (*protocol.ListKVConfigResponse, error) {
	table, ok := s.kv.List(q.Namespace)
	if !ok {
		return nil, protocol.Errorf(protocol.QueryNotFound, "No config item, Namespace: %s", truncate.Name(q.Namespace))
	}
	return &protocol.ListKVConfigResponse{Table: table}, nil
}

// orderChanged reports a route change if the entry is a topic's order configuration.
func (s *Server) orderChanged(namespace, topic string) {
	if namespace == protocol.NamespaceOrderTopic && s.table.HasTopic(topic) {
		s.routesChanged([]string{topic})
	}
}
