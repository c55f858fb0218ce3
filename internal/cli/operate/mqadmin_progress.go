package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/format"
)

func (m *mqadmin) topicList() *cobra.Command {
	var withGroups bool
	cmd := m.command("topicList", "list all topics", "", "topic list", nil, func(ctx context.Context, s *Session) error {
		if withGroups {
			return listTopicsWithGroups(ctx, s)
		}
		names, err := s.Admin.Topics(ctx)
		t := format.NewTable("")
		for _, name := range names {
			t.Add(name)
		}
		return cmp.Or(err, s.Show(nil, t))
	})
	cmd.Flags().BoolVarP(&withGroups, "clusterModel", "c", false, "list the users' topics with their cluster and consumer groups; a cluster's name may follow")
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if withGroups && len(args) == 1 { // other commands have -c NAME, so scripts write it here too
			m.cluster = args[0]
			return nil
		}
		return command.WantArgs()(cmd, args)
	}
	return cmd
}

func listTopicsWithGroups(ctx context.Context, s *Session) error {
	topics, err := s.Admin.ClusterTopics(ctx, false)
	if err != nil {
		return err
	}
	t := format.NewTable("#Cluster Name | #Topic | #Consumer Group")
	for _, topic := range topics {
		route, routeErr := s.Admin.Route(ctx, topic)
		groups, groupsErr := s.Admin.TopicConsumers(ctx, topic)
		err = errors.Join(err, routeErr, groupsErr)
		cluster := s.cluster
		if cluster == "" && routeErr == nil && len(route.Brokers) > 0 {
			cluster = route.Brokers[0].Cluster
		}
		if len(groups) == 0 {
			groups = []string{""}
		}
		for _, group := range groups {
			t.Add(cluster, topic, group)
		}
	}
	return errors.Join(s.Show(nil, t), err)
}

func (m *mqadmin) topicStatus() *cobra.Command {
	var topic string
	cmd := m.command("topicStatus", "print the offsets of a topic's queues", "-t orders", "topic describe", []string{"t"},
		func(ctx context.Context, s *Session) error {
			stats, err := s.Admin.TopicStats(ctx, topic)
			if err != nil {
				return err
			}
			t := format.NewTable("#Broker Name | #QID | #Min Offset | #Max Offset | #Last Updated")
			for _, q := range slices.SortedFunc(maps.Keys(stats), pocketmq.MessageQueue.Compare) {
				t.Add(q.BrokerName, q.QueueID, stats[q].MinOffset, stats[q].MaxOffset, stats[q].LastStoreTime)
			}
			return s.Show(nil, t)
		})
	cmd.Flags().StringVarP(&topic, "topic", "t", "", "the topic's `NAME`")
	m.defineClusterWithAlias(cmd)
	return cmd
}

// progressFlags are the flags of consumerProgress.
type progressFlags struct {
	group, topic string
	withClients  bool
}

func (m *mqadmin) consumerProgress() *cobra.Command {
	var p progressFlags
	cmd := m.command("consumerProgress", "print the lag of consumer groups", "-g billing", "group lag", nil, func(ctx context.Context, s *Session) error {
		switch {
		case p.group != "":
			return p.showQueues(ctx, s)
		case p.withClients:
			return command.Usagef("-s requires -g")
		}
		return p.showGroups(ctx, s)
	})
	cmd.Flags().StringVarP(&p.group, "groupName", "g", "", "list the queues of the group `NAME` (default: a line for each group)")
	cmd.Flags().StringVarP(&p.topic, "topicName", "t", "", "count only the topic `NAME`")
	boolFlag(cmd, "showClientIP", "s", "name each queue's consumer (default: false)", func(on bool) { p.withClients = on })
	m.defineClusterWithAlias(cmd)
	return cmd
}

func (p progressFlags) lag(ctx context.Context, s *Session, group string) ([]pocketmq.QueueLag, error) {
	queues, err := s.Admin.Lag(ctx, group)
	return slices.DeleteFunc(queues, func(q pocketmq.QueueLag) bool { return p.topic != "" && q.Queue.Topic != p.topic }), err
}

func (p progressFlags) showGroups(ctx context.Context, s *Session) error {
	groups, err := s.Admin.GroupConfigs(ctx, false)
	if err != nil {
		return err
	}
	t := format.NewTable("#Group | #Count | #Diff Total")
	for _, g := range groups {
		members, membersErr := s.Admin.Members(ctx, g.Name)
		queues, lagErr := p.lag(ctx, s, g.Name)
		if membersErr != nil || lagErr != nil {
			err = errors.Join(err, membersErr, lagErr)
			continue
		}
		var lag int64
		for _, q := range queues {
			lag += q.Lag
		}
		t.Add(g.Name, len(members), lag)
	}
	return errors.Join(s.Show(nil, t), err)
}

func (p progressFlags) showQueues(ctx context.Context, s *Session) error {
	queues, err := p.lag(ctx, s, p.group)
	if err == nil && len(queues) == 0 && p.topic != "" {
		queues, err = unreadQueues(ctx, s, p.topic)
	}
	if err != nil {
		return err
	}
	if len(queues) == 0 { // scripts take a total of 0 to mean that the consumer has finished
		_, err := fmt.Fprintf(s.Env.Err, "pocketmq mqadmin: the lag of group %s is unknown until it consumes: "+
			"check its name, or name an existing topic with -t\n", p.group)
		return err
	}
	clientColumn := ""
	var clients map[pocketmq.MessageQueue]string
	if p.withClients {
		clientColumn = "#Client IP | "
		clients, err = clientsByQueue(ctx, s, p.group)
		if err != nil {
			return err
		}
	}
	t := format.NewTable("#Topic | #Broker Name | #QID | #Broker Offset | #Consumer Offset | " + clientColumn + "#Diff | #Inflight | #LastTime")
	var lag, inFlight int64
	for _, q := range queues {
		row := []any{q.Queue.Topic, q.Queue.BrokerName, q.Queue.QueueID, q.Max, max(q.Committed, 0)}
		if p.withClients {
			row = append(row, cmp.Or(clients[q.Queue], "N/A"))
		}
		t.Add(append(row, q.Lag, q.InFlight+q.Pulled, q.LastConsumed)...)
		lag += q.Lag
		inFlight += q.InFlight + q.Pulled
	}
	totals := format.NewTable("").Add(fmt.Sprint("Consume Diff Total: ", lag)).Add(fmt.Sprint("Consume Inflight Total: ", inFlight))
	return s.Show(nil, t, totals)
}

// unreadQueues returns the lag of a group that has not started in a topic. An unknown topic has no queues.
func unreadQueues(ctx context.Context, s *Session, topic string) ([]pocketmq.QueueLag, error) {
	stats, err := s.Admin.TopicStats(ctx, topic)
	if errors.Is(err, pocketmq.ErrNoRoute) {
		return nil, nil
	}
	var queues []pocketmq.QueueLag
	for _, q := range slices.SortedFunc(maps.Keys(stats), pocketmq.MessageQueue.Compare) {
		queues = append(queues, pocketmq.QueueLag{Queue: q, Committed: -1, Max: stats[q].MaxOffset, Lag: stats[q].MaxOffset - stats[q].MinOffset})
	}
	return queues, err
}

// clientsByQueue returns the part of each queue's client ID before the @, which Java's clients set to their IP address.
func clientsByQueue(ctx context.Context, s *Session, group string) (map[pocketmq.MessageQueue]string, error) {
	status, err := s.Admin.Group(ctx, group)
	clients := make(map[pocketmq.MessageQueue]string)
	for _, member := range status.Members {
		host, _, _ := strings.Cut(member.ClientID, "@")
		for _, q := range slices.Concat(member.Assigned, member.RetryQueues) {
			clients[q] = host
		}
	}
	return clients, err
}
