package console

import (
	"context"
	"net/http"
	"time"
)

// maxLiteTopics is how many of a group's backlogs the console lists.
const maxLiteTopics = 100

// liteGroup is a pocketmq.LiteGroup.
type liteGroup struct {
	Parent             string `json:"parent,omitempty"`
	Exclusive          bool   `json:"exclusive,omitempty"`
	Wildcard           bool   `json:"wildcard,omitempty"`
	ResetOnTakeover    bool   `json:"resetOnTakeover,omitempty"`
	ResetOnUnsubscribe bool   `json:"resetOnUnsubscribe,omitempty"`
	Quota              int    `json:"quota,omitempty"`
}

type liteLagList struct {
	LiteTopics []liteLag `json:"liteTopics"`
	partial
}

// liteLag is a pocketmq.LiteLag.
type liteLag struct {
	Name   string    `json:"name"`
	Broker string    `json:"broker"`
	Lag    int64     `json:"lag"`
	Oldest time.Time `json:"oldest,omitzero"`
}

func (c *Console) liteLag(ctx context.Context, r *http.Request) (liteLagList, error) {
	found, err := c.cluster.Admin().LiteLag(ctx, r.PathValue("group"), maxLiteTopics)
	list := liteLagList{[]liteLag{}, c.missing()}
	for _, l := range found {
		list.LiteTopics = append(list.LiteTopics, liteLag(l))
	}
	err = list.accept(len(found), err)
	return list, err
}
