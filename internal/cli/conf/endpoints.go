package conf

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/format"
)

// GRPCFlags configure the gRPC endpoint of serve and demo.
type GRPCFlags struct {
	Addr        netip.AddrPort   // invalid = no endpoint
	SecondAddr  netip.AddrPort   // of a script: the other port of RocketMQ's proxy
	SecondHost  string           // of a script: where remoting clients reach that port
	Certificate *tls.Certificate // of a script: it replaces the servers'; nil = none
	Strict      bool
	JumpHash    bool
}

func (g *GRPCFlags) Define(cmd *cobra.Command, usage string) {
	cmd.Flags().Func("grpc", usage, func(text string) (err error) {
		g.Addr, err = format.ParseAddr(cmd.Context(), text)
		return err
	})
	cmd.Flags().BoolVar(&g.Strict, "grpc-strict", false,
		"behave like Apache's proxy: create no topics for gRPC clients, and accept only normal messages in a topic without a type")
	cmd.Flags().BoolVar(&g.JumpHash, "grpc-jump-hash", false, "select the queue of a message group or lite topic as Apache's proxy does, for a migration")
}

func (g *GRPCFlags) check() error {
	if g.Strict && !g.Addr.IsValid() {
		return errors.New("-grpc-strict requires -grpc or -listen")
	}
	if g.JumpHash && !g.Addr.IsValid() {
		return errors.New("-grpc-jump-hash requires -grpc or -listen")
	}
	return nil
}

const TokenVariable = "POCKETMQ_HTTP_TOKEN"

// HTTPFlags configure the console of serve and demo.
type HTTPFlags struct {
	Addr  netip.AddrPort // invalid = no console
	Write bool
	Token string
	Hosts []string
}

func (h *HTTPFlags) Define(cmd *cobra.Command, usage string) {
	flags := cmd.Flags()
	flags.Func("http", usage, func(text string) (err error) {
		if h.Addr, err = format.ParseAddr(cmd.Context(), text); err != nil {
			return err
		}
		if host, _, _ := net.SplitHostPort(strings.TrimSpace(text)); host != "" && host != h.Addr.Addr().String() {
			h.Hosts = append(h.Hosts, host)
		}
		return nil
	})
	flags.StringVar(&h.Token, "http-token", "",
		"require this bearer `TOKEN`; needed unless -http is a loopback address. Other users can see flags, so prefer $"+TokenVariable)
	flags.Func("http-host", "accept `NAME` in the Host header, as behind a proxy; repeatable", func(text string) error {
		h.Hosts = append(h.Hosts, format.SplitList(text)...)
		return nil
	})
}

// Resolve adds the token of the environment and checks the flags.
func (h *HTTPFlags) Resolve(env *command.Env) error {
	if !h.Addr.IsValid() {
		if h.Write || h.Token != "" || h.Hosts != nil {
			return errors.New("-http-write, -http-token and -http-host require -http")
		}
		return nil
	}
	if h.Token = strings.TrimSpace(cmp.Or(h.Token, env.Vars[TokenVariable])); h.Token == "" && !h.Addr.Addr().IsLoopback() {
		return fmt.Errorf("-http %v is not a loopback address: set -http-token or %s", h.Addr, TokenVariable)
	}
	return nil
}
