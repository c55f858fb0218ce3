package access

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/access/addrpattern"
	"github.com/pocketmq/pocketmq/internal/concurrency/slowlock"
	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/protocol"
)

// FileName is the name of the file with the runtime accounts.
const FileName = "accounts.json"

// MarkerName is the name of a file in a backup's config directories. It records that FileName existed.
const MarkerName = "accounts.required"

const (
	fileVersion = 1
	maxFileMiB  = 4 // so that a list of all entries fits in a response
	// reserveSlack is by how much the file can grow on a full disk.
	reserveSlack = 64 << 10
)

// Store holds the configured and the runtime accounts of the servers that share it. A nil Store
// means that access control is off. Safe for concurrent use.
type Store struct {
	configured map[string]*account
	trusted    addrpattern.Set
	path       string // "" = memory only
	disk       vfs.FS
	opened     accounts // the runtime accounts at the start
	seeded     []string // the names that Process.Initial has ever had
	loaded     bool     // the file existed at the start

	reserve func() *vfs.Reserve // the space for the file's next version

	turn    slowlock.Mutex // one change at a time
	runtime atomic.Pointer[accounts]

	requests requestSenders

	mu      sync.Mutex // guards the fields below; held while the rules of watches run
	brokers []string   // addresses
	recent  map[string]*lastChange
	watches map[string]map[*watch]bool // by account
}

// accounts is immutable, as are its values.
type accounts map[string]*account

// Process makes the servers that open it share one Store. They start one after
// another, and with the same acl.Config.
type Process struct {
	Dir     string          // of the file; "" = memory only
	Initial acl.Credentials // of a runtime admin that is created once; zero = none
	Store   *Store          // set by the first Open

	Markers []string          // the files named MarkerName in the servers' directories
	Created func(name string) // if set, it is told when Open creates the admin of Initial
}

// Open returns the Store of p or, if p is nil, one with its file in dir. It writes nothing.
// cfg is valid. The result is nil if cfg is.
func Open(p *Process, cfg *acl.Config, dir string) (*Store, error) {
	if cfg == nil {
		return nil, nil
	}
	if p == nil {
		p = &Process{Dir: dir}
	}
	if p.Store != nil {
		return p.Store, nil
	}
	s := newStore(cfg)
	if p.Dir != "" {
		s.path = filepath.Join(p.Dir, FileName)
		if err := s.load(); err != nil {
			return nil, fmt.Errorf("read the accounts in %s: %w", s.path, err)
		}
	}
	if name := p.Initial.AccessKey; name != "" && !slices.Contains(s.seeded, name) {
		if err := errors.Join(checkName(name), checkSecret(p.Initial.SecretKey)); err != nil {
			return nil, fmt.Errorf("the initial account: %w", err)
		}
		s.seeded = append(s.seeded, name)
		if s.account(name) == nil {
			if len(p.Markers) > 0 && !s.loaded {
				return nil, fmt.Errorf("the data is a backup of servers with runtime accounts, so the initial admin %q could get back a replaced password: "+
					"copy their %s to %s, or delete %s to begin with only that admin", name, FileName, s.path, strings.Join(p.Markers, " and "))
			}
			s.opened[name] = (&account{runtime: true, admin: true, secret: p.Initial.SecretKey})
			if p.Created != nil {
				p.Created(name)
			}
		}
	}
	p.Store = s
	return s, nil
}

func newStore(cfg *acl.Config) *Store {
	if cfg = cfg.Clone(); cfg == nil {
		return nil
	}
	s := &Store{configured: accounts{}, opened: accounts{}, disk: vfs.Durable(), turn: slowlock.New(),
		recent: make(map[string]*lastChange), watches: make(map[string]map[*watch]bool)}
	s.runtime.Store(&s.opened)
	s.reserve = sync.OnceValue(func() *vfs.Reserve { return vfs.NewReserve(s.path+".reserve", 0, nil) })
	s.requests.seed = maphash.MakeSeed()
	s.trusted, _ = addrpattern.Parse(cfg.TrustedAddrs) // validated
	for _, from := range cfg.Accounts {
		a := &account{secret: from.SecretKey, admin: from.Admin,
			topics: newPerms(from.Topics, from.DefaultTopic), groups: newPerms(from.Groups, from.DefaultGroup)}
		a.trusted, _ = addrpattern.Parse(from.TrustedAddrs) // validated
		s.configured[from.AccessKey] = a
	}
	return s
}

// Reset returns to the accounts of the start. It is for a Store in memory, while no broker runs.
func (s *Store) Reset() {
	if s == nil {
		return
	}
	s.mu.Lock()
	clear(s.recent)
	s.mu.Unlock()
	for name := range *s.runtime.Swap(&s.opened) {
		s.recheck(name)
	}
}

// BackupFiles returns the files, by name, that a backup has in place of the runtime accounts.
func (p *Policy) BackupFiles() map[string][]byte {
	if p == nil || !p.store.loaded && p.store.runtime.Load() == &p.store.opened {
		return nil
	}
	return map[string][]byte{MarkerName: []byte("This backup does not have the runtime accounts of its servers. Restore " + FileName + " too.\n")}
}

// account returns nil for an unknown name.
func (s *Store) account(name string) *account {
	if a := s.configured[name]; a != nil {
		return a
	}
	return (*s.runtime.Load())[name]
}

type storedFile struct {
	Version  int             `json:"version"`
	Seeded   []string        `json:"seeded,omitempty"`
	Accounts []storedAccount `json:"accounts"`
}

type storedAccount struct {
	Name     string  `json:"name"`
	Secret   string  `json:"secret"`
	Admin    bool    `json:"admin,omitempty"`
	Disabled bool    `json:"disabled,omitempty"`
	Entries  []entry `json:"entries,omitempty"`
}

func (s *Store) load() error {
	data, err := vfs.ReadFile(s.path)
	if err == nil { // a store for secrets may have changed the line ends
		data, err = statefile.Unseal(append(bytes.TrimSpace(bytes.ReplaceAll(data, []byte("\r"), nil)), '\n'))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return fmt.Errorf("%w; restore the file from a copy, or move it away and create the accounts again", err)
	}
	return s.decode(data)
}

func (s *Store) decode(data []byte) error {
	var file storedFile
	if json.Unmarshal(data, &file) != nil || file.Version != fileVersion { // the error could quote a secret
		return fmt.Errorf("the file does not have version %d of the format: upgrade pocketmq", fileVersion)
	}
	s.seeded, s.loaded = file.Seeded, true
	for _, from := range file.Accounts {
		if s.account(from.Name) != nil {
			return fmt.Errorf("account %q is also configured: start without the configured one, and delete this one first", from.Name)
		}
		a := &account{runtime: true, secret: acl.NewSecret(from.Secret), admin: from.Admin, disabled: from.Disabled, entries: from.Entries}
		entries, err := parseEntries(a.list(from.Name))
		if err := errors.Join(err, checkName(from.Name), checkSecret(a.secret)); err != nil {
			return err
		}
		slices.SortStableFunc(entries, byPrecedence)
		a.entries, s.opened[from.Name] = entries, a
	}
	return nil
}

func (s *Store) encode(all accounts) []byte {
	file := storedFile{Version: fileVersion, Seeded: s.seeded}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		a := all[name]
		file.Accounts = append(file.Accounts, storedAccount{name, a.secret.Reveal(), a.admin, a.disabled, a.entries})
	}
	data, _ := json.Marshal(file) // strings and booleans cannot fail
	return data
}

// save replaces the file. It keeps no former version, which would bring revoked secrets back.
// With useReserve it also succeeds on a full disk.
func (s *Store) save(all accounts, grows, useReserve bool) error {
	data := s.encode(all)
	if grows && len(data) > maxFileMiB<<20 {
		return protocol.Errorf(protocol.NoPermission, "the accounts would exceed %d MiB: delete some, or use prefixes in place of lists", maxFileMiB)
	}
	if s.path == "" {
		return nil
	}
	defer s.holdReserve()
	replaced, err := s.write(data)
	if useReserve && vfs.IsDiskFull(err) {
		defer s.reserve().Lend(0)()
		var again bool
		again, err = s.write(data)
		replaced = replaced || again
	}
	if err != nil && replaced {
		_, undoErr := s.write(s.encode(*s.runtime.Load()))
		err = errors.Join(err, undoErr)
	}
	return err
}

// holdReserve holds back the disk space for a revocation, once there is a file.
func (s *Store) holdReserve() {
	if info, err := os.Stat(s.path); err == nil {
		s.reserve().Resize(info.Size() + reserveSlack)
	}
}

func (s *Store) write(data []byte) (replaced bool, err error) {
	tmp := s.path + ".tmp"
	if err = s.disk.WriteFile(tmp, statefile.Seal(data), 0o600); err == nil {
		err = s.disk.Replace(tmp, s.path)
	}
	if err != nil {
		return false, errors.Join(err, s.disk.Unlink(tmp))
	}
	return true, s.disk.SyncDir(filepath.Dir(s.path))
}
