//go:build drivers

package main

// These drivers take minutes to compile, so only .ci/long tests them.

import (
	_ "github.com/jackc/pgx/v5/stdlib"
	_ "github.com/mattn/go-sqlite3"
)
