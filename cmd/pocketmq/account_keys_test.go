package main

import (
	"bufio"
	"context"
	"io"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq/internal/cli"
	"github.com/pocketmq/pocketmq/internal/cli/command"
)

func TestRefusalsOfAccountKeysNameTheLinesToChange(t *testing.T) {
	const (
		on    = "authenticationEnabled=true\n"
		inner = `innerClientAuthenticationCredentials={"accessKey":"root","secretKey":"hunter22"}` + "\n"
		file  = "pocketmq.aclFile=acl.yml\n"
	)
	for text, want := range map[string]string{
		"aclEnable=true\n":                    "aclEnable=true needs accounts: name a plain_acl.yml .*, or replace it with authenticationEnabled=true and initAuthenticationUser",
		"aclEnable=true\n" + on:               "aclEnable=true needs accounts: name a plain_acl.yml .*, or replace it with initAuthenticationUser",
		"aclEnable=true\n" + initialUser:      "aclEnable=true needs accounts: name a plain_acl.yml .*, or replace it with authenticationEnabled=true .see",
		"aclEnable=true\n" + on + initialUser: "aclEnable=true needs accounts: name a plain_acl.yml .*, or remove aclEnable .see",
		"aclEnable=true\n" + on + inner:       "or remove aclEnable .see",
		on:                                    "authenticationEnabled=true needs accounts: name a plain_acl.yml .*, or set initAuthenticationUser .see",
		on + initialUser + inner:              `initAuthenticationUser names "root", which has another secret in innerClientAuthenticationCredentials`,
		file + initialUser:                    `initAuthenticationUser names "root", which is no admin or has another secret in acl.yml`,
		file + initialUser + inner:            `initAuthenticationUser names "root", which is no admin or has another secret in acl.yml`,
	} {
		inDir(t, map[string]string{"auth": text, "acl.yml": "accounts:\n- accessKey: root\n  secretKey: hunter22\n  admin: true\n"})
		got := call(t, "", "serve", "-print-config", "-c", "auth").err
		assert.Regexp(t, want, got)
		assert.NotContains(t, got, "hunter2")
	}
}

func TestSlaveThatItsMasterDeniesNamesTheMissingKey(t *testing.T) {
	const (
		broker = "brokerName=a\nlistenPort=0\nbrokerIP1=127.0.0.1\npocketmq.minFreeBytes=0\nauthenticationEnabled=true\n" + initialUser
		slave  = broker + "brokerId=1\n"
	)
	inDir(t, map[string]string{
		"ns": "listenPort=0", "master": broker, "slave": slave,
		"signed": slave + `innerClientAuthenticationCredentials={"accessKey":"inner","secretKey":"hunter3"}`,
	})
	ns := served(t, "-c", "ns").addr(0)
	served(t, "-c", "master", "-n", ns)
	denial := regexp.MustCompile("cluster-|replication and elections")
	for _, file := range []string{"slave", "signed"} {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		r, w := io.Pipe()
		go func() {
			cli.Run(ctx, &command.Env{Out: io.Discard, Err: w}, []string{"serve", "-c", file, "-n", ns})
			_ = w.Close()
		}()
		var warnings []string
		for lines := bufio.NewScanner(r); lines.Scan(); {
			if denial.MatchString(lines.Text()) {
				warnings = append(warnings, lines.Text())
				if strings.Contains(lines.Text(), "replication and elections") {
					cancel()
				}
			}
		}
		cancel()
		assert.NotEmpty(t, warnings)
		for _, text := range warnings {
			assert.Contains(t, text, "the same innerClientAuthenticationCredentials")
		}
	}
}
