package admin

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/disk/backup"
	"github.com/pocketmq/pocketmq/protocol"
)

// Backup copies the data of all broker groups to dir. It reads from one master per server
// process: each sends all broker groups of its process.
func (a *Admin) Backup(ctx context.Context, dir string, skipAbsent bool, progress func(done, total int64)) (copied []string, size int64, err error) {
	groups, stopped, err := a.listGroups(ctx)
	if err != nil {
		return nil, 0, err
	}
	err = backup.Write(dir, func(w *backup.Writer) error {
		if len(groups) == 0 {
			return errNoMasters()
		}
		for _, b := range configured(stopped) {
			if !skipAbsent && !slices.ContainsFunc(groups, named(b.BrokerName)) {
				return protocol.Tagged("broker group "+b.BrokerName+" has no running master, so the backup would lack its messages; "+
					startOrRemove+", or BackupOptions.SkipAbsent to go without it", protocol.ErrNotMaster)
			}
		}
		for _, g := range groups {
			if slices.Contains(copied, g.BrokerName) {
				continue
			}
			addr := replicasOf(g).addrs[0]
			if err := a.verifyAddr(ctx, g, addr); err != nil {
				return err
			}
			m, err := w.Copy(ctx, &backupReader{ctx: ctx, admin: a, addr: addr}, progress)
			if err != nil {
				return err
			}
			copied, size = append(copied, m.Groups...), size+m.Size()
		}
		return nil
	})
	return copied, size, err
}

// verifyAddr fails if a broker's address leads to another one from this machine.
func (a *Admin) verifyAddr(ctx context.Context, g protocol.BrokerData, addr string) error {
	q := protocol.QueryDataVersionRequest{Cluster: g.Cluster, BrokerName: g.BrokerName, Addr: addr}
	ok, err := a.client.IsRegistered(ctx, q, a.cfg.Timeout, 0, func(ctx context.Context) (string, error) {
		info, err := Request(ctx, a, addr, &protocol.GetRuntimeInfoRequest{})
		if err != nil {
			return "", fmt.Errorf("broker at %s: %w", addr, err)
		}
		return info.Values["registeredVersion"], nil
	})
	if ok || err != nil {
		return err
	}
	return invalid("the address %s of broker %s leads to a broker whose registration the name servers do not have; %s", addr, g.BrokerName, client.AdvertiseFix)
}

// backupReader reads a backup.Stream from a broker.
type backupReader struct {
	ctx    context.Context
	admin  *Admin
	addr   string
	offset int64 // of the next request
	chunk  protocol.ReadBackupResponse
}

func (r *backupReader) Read(b []byte) (int, error) {
	for len(r.chunk.Data) == 0 {
		if r.chunk.Last {
			return 0, io.EOF
		}
		next, err := Request(r.ctx, r.admin, r.addr, &protocol.ReadBackupRequest{Offset: r.offset})
		if err != nil {
			return 0, fmt.Errorf("broker at %s: %w", r.addr, err)
		}
		r.chunk, r.offset = *next, r.offset+int64(len(next.Data))
	}
	n := copy(b, r.chunk.Data)
	r.chunk.Data = r.chunk.Data[n:]
	return n, nil
}
