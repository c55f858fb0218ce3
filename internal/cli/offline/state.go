package offline

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/internal/cluster/controller"
	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/store"
)

// checkStateFiles verifies the state files in dir, which may be missing. A server starts
// from the backup of a corrupt file only if backupServes. Without that it refuses to start,
// and so it does if both are corrupt.
func checkStateFiles(dir string, backupServes bool) ([]store.Finding, error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		if name := strings.TrimSuffix(e.Name(), ".bak"); strings.HasSuffix(name, ".json") && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	var findings []store.Finding
	for _, name := range names {
		f := store.Finding{Kind: store.FindingState, Path: filepath.Join(dir, name)}
		file := statefile.NewJournaled(f.Path, true, nil)
		switch _, _, _, err := file.Load(); {
		case errors.Is(err, statefile.ErrJournalDamaged):
			f.Text = f.Path + ".journal and its copy are both corrupt or missing"
			f.Remedy = file.JournalRemedy()
		case errors.Is(err, statefile.ErrDamaged):
			f.Text = f.Path + " and its backup are both corrupt or missing"
			f.Remedy = "restore the file from a copy, or move both away to start without this state"
		case err != nil:
			return nil, err
		case file.Damaged() != nil:
			f.Text, f.Harmless = f.Path+" is corrupt or missing, and its backup may lack the last change", backupServes
			f.Remedy = "nothing, or restore the file from a copy: the next start uses the backup"
		case len(file.CorruptCopies()) > 0:
			f.Text, f.Harmless = file.CorruptCopies()[0]+" is corrupt, but no change is lost", true
			f.Remedy = "nothing: the broker removes it at the next change or clean close"
		default:
			continue
		}
		if !backupServes {
			f.Remedy = "restore the newest copy of the file; without one, " + controller.LostStateRemedy
		}
		findings = append(findings, f)
	}
	return findings, nil
}

// checkClusterState verifies the state of the name servers and controllers in a cluster's
// directory.
func checkClusterState(root string) ([]store.Finding, error) {
	findings, err := checkStateFiles(filepath.Join(root, "controller"), false)
	if err != nil {
		return nil, err
	}
	servers, err := os.ReadDir(filepath.Join(root, "namesrv"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, s := range servers {
		if !s.IsDir() {
			continue
		}
		more, err := checkStateFiles(filepath.Join(root, "namesrv", s.Name()), true)
		if err != nil {
			return nil, err
		}
		findings = append(findings, more...)
	}
	return findings, nil
}

func needsAction(findings []store.Finding) bool {
	return slices.ContainsFunc(findings, func(f store.Finding) bool { return !f.Harmless })
}
