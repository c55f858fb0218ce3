package message

import (
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/internal/rocketmq/originprops"
)

type brokerOrigin struct {
	broker, cluster string
	origin          originprops.Origin
}

// SetCluster names the cluster of a PocketMQ broker group. Its records that lack the properties
// CLUSTER, MSG_REGION and TRACE_ON are then decoded as if the broker had added them. It does
// nothing for an empty cluster.
func (c *Codec) SetCluster(brokerName, cluster string) {
	for cluster != "" {
		old := c.origins.Load()
		if o := findOrigin(old, brokerName); o != nil && o.cluster == cluster {
			return
		}
		list := []brokerOrigin{{strings.Clone(brokerName), strings.Clone(cluster), originprops.Of(cluster)}}
		if old != nil {
			list = append(list, slices.DeleteFunc(slices.Clone(*old), func(o brokerOrigin) bool { return o.broker == brokerName })...)
		}
		if c.origins.CompareAndSwap(old, &list) {
			return
		}
	}
}

func (c *Codec) originOf(brokerName string) originprops.Origin {
	if o := findOrigin(c.origins.Load(), brokerName); o != nil {
		return o.origin
	}
	return ""
}

func findOrigin(list *[]brokerOrigin, brokerName string) *brokerOrigin {
	for i := 0; list != nil && i < len(*list); i++ {
		if (*list)[i].broker == brokerName {
			return &(*list)[i]
		}
	}
	return nil
}
