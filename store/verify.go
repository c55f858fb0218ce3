package store

import (
	"context"
	"slices"
)

// Verify reads the commit log of a copy once, and returns the findings that need action. Unlike
// [Inspect] it takes no lock, and checks neither the consume queues nor the key index. It needs
// memory for one file.
//
// Errors: [ErrNotAStore], [ErrNewerFormat], the error of ctx and file system errors.
func Verify(ctx context.Context, dir string) ([]Finding, error) {
	f, err := lookAt(dir)
	if err != nil {
		return nil, err
	}
	s, err := f.scanLog(ctx, func(InspectProgress) {})
	if err != nil {
		return nil, err
	}
	in := inspector{dataDir: f, scan: s, result: new(Inspection)}
	in.files()
	if err := s.contradiction(); err != nil {
		in.find(Finding{Kind: FindingContradiction, Path: s.dir, Text: err.Error(), Remedy: "restore the directory from a copy"})
	}
	return slices.DeleteFunc(in.result.Findings, func(f Finding) bool { return f.Harmless }), nil
}
