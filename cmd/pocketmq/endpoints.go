package main

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"

	"github.com/spf13/cobra"
)

// grpcFlags configure the gRPC endpoint of serve and demo.
type grpcFlags struct {
	addr   netip.AddrPort // invalid = no endpoint
	strict bool
}

func (g *grpcFlags) define(cmd *cobra.Command, usage string) {
	cmd.Flags().Func("grpc", usage, func(text string) (err error) {
		g.addr, err = parseAddr(cmd.Context(), text)
		return err
	})
	cmd.Flags().BoolVar(&g.strict, "grpc-strict", false, "behave like Apache's proxy: create no topics for gRPC clients, and accept only normal messages in a topic without a type")
}

func (g *grpcFlags) check() error {
	if g.strict && !g.addr.IsValid() {
		return errors.New("-grpc-strict requires -grpc")
	}
	return nil
}

const tokenVariable = "POCKETMQ_HTTP_TOKEN"

// httpFlags configure the console of serve and demo.
type httpFlags struct {
	addr  netip.AddrPort // invalid = no console
	write bool
	token string
	hosts []string
}

func (h *httpFlags) define(cmd *cobra.Command, usage string) {
	flags := cmd.Flags()
	flags.Func("http", usage, func(text string) (err error) {
		if h.addr, err = parseAddr(cmd.Context(), text); err != nil {
			return err
		}
		if host, _, _ := net.SplitHostPort(strings.TrimSpace(text)); host != "" && host != h.addr.Addr().String() {
			h.hosts = append(h.hosts, host)
		}
		return nil
	})
	flags.StringVar(&h.token, "http-token", "", "require this bearer `TOKEN`; needed unless -http is a loopback address. Other users can see flags, so prefer $"+tokenVariable)
	flags.Func("http-host", "accept `NAME` in the Host header, as behind a proxy; repeatable", func(text string) error {
		h.hosts = append(h.hosts, splitList(text)...)
		return nil
	})
}

// resolve adds the token of the environment and checks the flags.
func (h *httpFlags) resolve(env *environment) error {
	if !h.addr.IsValid() {
		if h.write || h.token != "" || h.hosts != nil {
			return errors.New("-http-write, -http-token and -http-host require -http")
		}
		return nil
	}
	if h.token = strings.TrimSpace(cmp.Or(h.token, env.vars[tokenVariable])); h.token == "" && !h.addr.Addr().IsLoopback() {
		return fmt.Errorf("-http %v is not a loopback address: set -http-token or %s", h.addr, tokenVariable)
	}
	return nil
}
