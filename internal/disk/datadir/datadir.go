package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
)

const (
	nameServersName = "namesrv"
	compactedName   = "compactedTopics.json"

	// KVConfig is the name of the state file in a name server's directory.
	KVConfig = "kvConfig.json"
)

// NameServer returns a name server's directory. Neither it nor Controller can collide
// with a broker's, which ends in a number.
func NameServer(root, name string) string { return filepath.Join(root, nameServersName, name) }

// Controller returns the state file of a broker group's controller.
func Controller(root, group string) string {
	return filepath.Join(root, "controller", FileName(group)+".json")
}

// Broker returns a broker's directory.
func Broker(root, group string, id int64) string {
	return filepath.Join(root, fmt.Sprintf("%s-%d", FileName(group), id))
}

// HasLog reports whether a broker's directory holds a commit log.
func HasLog(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "commitlog"))
	return err == nil
}

// BrokerList returns the directory for the name servers' lists of broker groups, and the IDs of applied changes.
func BrokerList(root string) string { return filepath.Join(root, "brokerlist") }

// Member identifies a broker's directory.
type Member struct {
	Group string
	ID    int64
	Dir   string
}

// Members lists the brokers that have a store in root, sorted by group and ID. It refuses an
// incomplete backup.
func Members(root string) ([]Member, error) {
	if err := CheckComplete(root); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(root)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var members []Member
	for _, e := range entries {
		dash := strings.LastIndexByte(e.Name(), '-')
		id, err := strconv.ParseInt(e.Name()[dash+1:], 10, 64)
		if dash <= 0 || err != nil {
			continue
		}
		m := Member{nameOf(runtime.GOOS, e.Name()[:dash]), id, filepath.Join(root, e.Name())}
		if HasLog(m.Dir) && m.Dir == Broker(root, m.Group, m.ID) {
			members = append(members, m)
		}
	}
	slices.SortFunc(members, func(a, b Member) int { return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.ID, b.ID)) })
	return members, nil
}

// StartError is the failed start of the broker in a directory.
type StartError struct {
	Dir string
	Err error
}

func (e StartError) Error() string { return e.Err.Error() }
func (e StartError) Unwrap() error { return e.Err }
