package catchup

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/protocol"
)

type handler = func(context.Context, *node.Session, protocol.Request) (any, error)

func accountCodes() []protocol.Code {
	return []protocol.Code{protocol.CodeUpdateUser, protocol.CodeDeleteUser, protocol.CodeCreateACL, protocol.CodeUpdateACL, protocol.CodeDeleteACL}
}

// changeOf decodes the change of a request. Only brokers defer changes of accounts.
func changeOf(q *protocol.DeferChangeRequest) (brokerlist.Change, protocol.Request, error) {
	var c brokerlist.Change
	if json.Unmarshal(q.Change, &c) != nil || slices.Contains(accountCodes(), c.Code) {
		c = brokerlist.Change{}
	}
	inner, err := c.Request()
	if err != nil {
		return c, nil, err
	}
	return brokerlist.NewChange(inner, c.Partial), inner, nil
}

// mayDefer applies the rule of the deferred request.
func (s *Service) mayDefer(c *access.Caller, q protocol.Request) error {
	if deferral, ok := q.(*protocol.DeferChangeRequest); ok {
		if _, inner, err := changeOf(deferral); err == nil {
			return c.Authorize(s.mux.Route(inner.Info().Code).Access, inner)
		}
	}
	return access.Admin(c, q)
}

func (s *Service) deferChange(ctx context.Context, _ *node.Session, q *protocol.DeferChangeRequest) (*protocol.DeferChangeResponse, error) {
	c, _, err := changeOf(q)
	if err != nil {
		return nil, err
	}
	return &protocol.DeferChangeResponse{}, s.store(ctx, c, func(list brokerlist.List) (keys []string, _ error) {
		for _, name := range q.BrokerNames {
			switch e := list[name]; {
			case e.Removed:
			case e.Cluster != s.env.Cluster || !brokerlist.IsGroup(name):
				return nil, protocol.Errorf(protocol.InvalidParameter, "cluster %s has no broker group %q", s.env.Cluster, truncate.Name(name))
			default:
				keys = append(keys, name)
			}
		}
		return keys, nil
	})
}

// deferringAccounts makes the handler of a change of an account wait for the earlier changes, and
// defer its own for the stopped brokers of other processes.
func (s *Service) deferringAccounts(serve handler) handler {
	return func(ctx context.Context, session *node.Session, q protocol.Request) (any, error) {
		if s.cfg.Access == nil || !brokerlist.MadeAt(ctx).IsZero() {
			return serve(ctx, session, q)
		}
		if err := s.Await(ctx, "", 0); err != nil {
			return nil, err
		}
		resp, err := serve(ctx, session, q)
		if err != nil {
			return nil, err
		}
		err = s.store(ctx, brokerlist.NewChange(withoutSecret(q)), func(list brokerlist.List) ([]string, error) {
			keys := s.otherProcesses(list)
			if len(keys) == 0 {
				return nil, nil
			}
			groups, err := s.routed(ctx)
			if groups == nil {
				return nil, err
			}
			for _, g := range groups {
				for _, addr := range g.Addrs { // the caller sends it there
					keys = slices.DeleteFunc(keys, func(key string) bool { return list[key].Addr == addr && len(list[key].Changes) == 0 })
				}
			}
			return keys, nil
		})
		if err != nil && len(s.otherProcesses(s.List())) > 0 {
			return nil, protocol.Errorf(protocol.SystemError, "%s has the change, but stopped brokers would miss it: %v", s.env.Node(), err)
		}
		return resp, nil
	}
}

// otherProcesses returns the keys of the brokers that do not share this one's accounts, or are still catching up.
func (s *Service) otherProcesses(list brokerlist.List) (keys []string) {
	own := s.cfg.Access.Brokers()
	for key, e := range list {
		other := !brokerlist.IsGroup(key) && !e.Removed && e.Cluster == s.env.Cluster && key != s.env.Node()
		if other && (!slices.Contains(own, e.Addr) || len(e.Changes) > 0) {
			keys = append(keys, key)
		}
	}
	return keys
}

// store saves a change at the name servers for the entries that choose selects from their list.
func (s *Service) store(ctx context.Context, c brokerlist.Change, choose func(brokerlist.List) ([]string, error)) error {
	if err := s.deferring.LockContext(ctx); err != nil {
		return err
	}
	defer s.deferring.Unlock()
	if err := s.publish(ctx, &protocol.MergeBrokerListRequest{List: s.merge(nil)}); err != nil {
		return unsaved(err)
	}
	list, added := s.List(), make(brokerlist.List)
	keys, err := choose(list)
	var unable []string
	for _, key := range keys {
		c.ID = max(time.Now().UnixNano(), list[key].LastID()+1) + rand.Int64N(1<<16) // two brokers may defer at once
		c.BeforeFirstStart = list[key].Embedded && list[key].Addr == ""
		if !list[key].CatchesUp {
			unable = append(unable, key)
		} else if c.Signature, err = s.sign(c, key, list); err != nil {
			return err
		} else {
			added[key] = brokerlist.Entry{State: list[key].State, Changes: []brokerlist.Change{c}}
		}
	}
	if len(added) > 0 {
		data, err := added.Encode()
		if err == nil {
			err = s.publish(ctx, &protocol.MergeBrokerListRequest{List: data, Durable: true})
		}
		if err != nil {
			return unsaved(err)
		}
		s.env.Log.Info("change deferred for stopped brokers", "brokers", keys, "request", c.Code)
		s.notify(ctx, func(key string) bool { return added[key].CatchesUp })
	}
	if len(unable) > 0 {
		return protocol.Errorf(protocol.RequestCodeNotSupported,
			"%s is RocketMQ's broker or an earlier release, and cannot catch up", strings.Join(unable, ", "))
	}
	return err
}

// unsaved hides the kind of a name server's error, which the caller would take for this broker's.
func unsaved(err error) error {
	return protocol.Errorf(protocol.SystemError, "no name server has saved the change: %v", err)
}

// sign returns the signature that the broker of an entry requires, if any.
func (s *Service) sign(c brokerlist.Change, key string, list brokerlist.List) (string, error) {
	account := list[key].AccessKey
	if brokerlist.IsGroup(key) {
		account = list[node.BrokerName(key, protocol.MasterID)].AccessKey
	}
	secret := s.cfg.Access.AdminSecret(account)
	if account == s.cfg.Credentials.AccessKey {
		secret = s.cfg.Credentials.SecretKey
	}
	switch {
	case account == "":
		return "", nil
	case secret.IsZero():
		return "", fmt.Errorf("%s accepts changes only from the admin account %q: add it to the ACL of %s", key, account, s.env.Node())
	}
	return c.Sign(key, secret), nil
}
