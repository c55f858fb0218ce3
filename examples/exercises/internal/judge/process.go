package judge

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/examples/internal/walk"
	"github.com/pocketmq/pocketmq/internal/text/i18n"
)

const (
	// sharesVariable names a file. If it is set, Main only writes the results of allocate there.
	// Standard output would also have what the solution prints.
	sharesVariable = "POCKETMQ_JUDGE_SHARES"

	processTimeout = time.Minute
)

// share is one call of allocate, and its sorted result.
type share struct {
	Self    string
	Members []string
	Queues  []pocketmq.MessageQueue
}

// fixedShares calls allocate with the same arguments in every process. It stops at a fatal finding.
func fixedShares(t *testing.T, seed uint64, allocate allocateFunc) (result, error) {
	return play(t, seed, 1, func(r *run) error {
		a := newAllocation(r, allocate)
		for _, members := range memberLists() {
			for _, self := range members {
				own, err := a.Allocate(group, self, allQueues(), members)
				if err != nil {
					return err
				}
				r.update(func(res *result) { res.shares = append(res.shares, share{self, members, own}) })
			}
		}
		return nil
	})
}

// writeShares is the work of the second process.
func writeShares(t *testing.T, path string, allocate allocateFunc) error {
	res, err := fixedShares(t, 1, allocate)
	if err != nil {
		return err
	}
	if res.broken != nil {
		return errors.New(res.broken.verdict.English)
	}
	data, err := json.Marshal(res.shares)
	if err != nil {
		return err
	}
	return os.WriteFile(path, data, 0o600)
}

// sharesOfSecondProcess starts this program again with args.
func sharesOfSecondProcess(ctx context.Context, args []string) ([]share, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "shares-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "shares.json")

	ctx, cancel := context.WithTimeout(ctx, processTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(os.Environ(), sharesVariable+"="+path)
	out, err := cmd.CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("%w: %s", err, out)
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var shares []share
	err = json.Unmarshal(data, &shares)
	return shares, err
}

// compareProcesses returns a fatal finding if allocate has other results in a second process, or else nil.
func compareProcesses(t *testing.T, seed uint64, args []string, allocate allocateFunc) (*finding, error) {
	here, err := fixedShares(t, seed, allocate)
	if err != nil || here.broken != nil {
		return here.broken, err
	}
	there, err := sharesOfSecondProcess(t.Context(), args)
	if err != nil {
		return nil, fmt.Errorf("calling allocate in a second process: %w", err)
	}
	for i, s := range here.shares {
		if slices.Equal(s.Queues, there[i].Queues) {
			continue
		}
		verdict := i18n.T("For %s among %s, allocate returned [%s] here and [%s] in a second process. That breaks rule 3: "+
			"real members run in separate processes, and would disagree about the owners. Look for a random seed, such as that of hash/maphash.",
			walk.NameOf(s.Self), shortNames(s.Members), queueNames(s.Queues), queueNames(there[i].Queues))
		return &finding{seed: seed, verdict: verdict, rule: fatal}, nil
	}
	return nil, nil
}
