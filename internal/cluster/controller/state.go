package controller

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"

	"github.com/pocketmq/pocketmq/ha"
	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
)

// LostStateRemedy ends the errors about a broker group in which no member can be elected safely.
const LostStateRemedy = "set BrokerConfig.ElectUncleanMaster (pocketmq serve -elect-unclean) to elect the member with the longest log"

// stateFile implements ha.ControllerStore.
type stateFile struct {
	file *statefile.File
	path string
}

func (c *Controller) openState() {
	c.state = stateFile{statefile.New(c.cfg.Path, c.cfg.NoSync), c.cfg.Path}
	disk := vfs.Durable().On(&c.disk)
	c.state.file.On(&disk)
}

// Load refuses to fall back to the backup, which lacks the latest promises.
func (s stateFile) Load() (*ha.ControllerState, error) {
	data, found, err := s.file.Load()
	if errors.Is(err, statefile.ErrDamaged) {
		return nil, fmt.Errorf("%w: %w; without one, %s", ha.ErrBadState, err, LostStateRemedy)
	}
	if err != nil || !found {
		return nil, err
	}
	if s.file.Damaged() != nil {
		return nil, fmt.Errorf("%w: %s is missing or corrupt, and its .bak backup may lack the latest epoch; "+
			"restore the newest copy of the file; without one, %s", ha.ErrBadState, s.path, LostStateRemedy)
	}
	state := new(ha.ControllerState)
	if err := json.Unmarshal(data, state); err != nil {
		return nil, fmt.Errorf("%w: %w", ha.ErrBadState, err)
	}
	return state, nil
}

func (s stateFile) Save(state ha.ControllerState) error {
	data, err := json.Marshal(state)
	if err != nil {
		return err
	}
	return s.file.Save(data)
}

// setAsideCorruptState renames corrupt state files to *.damaged, so that the
// controller starts without a state.
func (c *Controller) setAsideCorruptState() error {
	if _, err := c.state.Load(); !errors.Is(err, ha.ErrBadState) {
		return nil // Start reports other errors
	}
	for _, path := range []string{c.cfg.Path, c.cfg.Path + ".bak"} {
		to := path + ".damaged"
		switch err := vfs.Volatile().Rename(path, to); {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return fmt.Errorf("controller of %s: %w", c.cfg.Group, err)
		default:
			c.cfg.Log.Error("controller state is corrupt: starting without it", "file", path, "kept", to)
		}
	}
	c.openState()
	return nil
}
