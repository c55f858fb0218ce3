package client

import (
	"maps"
	"slices"
)

// Connection is the state of the link to a server. pocketmq.ConnectionStatus documents the fields.
type Connection struct {
	Broker, Addr string
	Connected    bool
}

// Connections lists the name servers and the brokers of the cached routes.
func (c *Client) Connections() []Connection {
	var list []Connection
	add := func(p *pool, broker, addr string) {
		conn, ok := p.conns.get(addr)
		list = append(list, Connection{broker, addr, ok && alive(conn)})
	}
	c.names.mu.Lock()
	servers := slices.Clone(c.names.list)
	c.names.mu.Unlock()
	for _, s := range servers {
		add(c.names.pool, "", s.addr)
	}
	brokers := c.addresses.all()
	for _, name := range slices.Sorted(maps.Keys(brokers)) {
		for _, addr := range slices.Compact(slices.Sorted(maps.Values(brokers[name].Addrs))) {
			add(c.brokers, name, addr)
		}
	}
	return list
}
