package remoting

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/internal/text/advice"
	"github.com/pocketmq/pocketmq/protocol"
)

// spec is the part of a command that does not depend on its types.
type spec struct {
	to     receiver
	traits traits
	body   bodyKind // of the request

	// define derives these from the request type if they are unset.
	name  string          // for error texts
	codes []protocol.Code // all wire codes, including Info().Code; the first is sent unless encodeRequest changes it
}

// command is the wire form of one request and its response, for both the sender and
// the receiver. Build one with define. Only send and pull are written out, because a
// binder costs an allocation.
type command[Q protocol.RequestOf[R], R any] struct {
	spec

	encodeRequest  func(Q, *Frame)
	decodeRequest  func(*Frame) (Q, error)
	encodeResponse func(site, Q, *R, *Frame)
	decodeResponse func(*Frame) (*R, error)

	outcome   func(protocol.Code) outcome // nil: only Success carries a response
	onFailure func(*Frame)                // optional: adds fields to an error response
	adapt     func(Language, Q, *Frame)   // optional: rewrites an encoded request for the receiving client's language
}

// receiver is the set of node kinds that serve a command.
type receiver byte

const (
	toBroker receiver = 1 << iota
	toNameServer
	toClient
)

// traits say how a server schedules a command.
type traits byte

const (
	// lasting commands change state, so they are served even if the client has
	// disconnected or stopped reading. Other commands are dropped then.
	lasting traits = 1 << iota
	// ordered commands run in the connection's serial queue, as one-way requests do,
	// because clients send the next request without waiting for the response.
	ordered
	// held commands are long polls. They have their own limits, end with the
	// connection and cannot have a request body.
	held
	// lendsBody commands recycle the memory of the request's body when the handler returns.
	lendsBody
	// pinsConn commands register state that ends with the connection, so the server
	// does not evict the connection when it is idle.
	pinsConn
	// directCall commands are lasting and frequent, and may skip the socket; see direct_calls.go.
	directCall
	// deferrable commands may wait for a later request if they have the header field fieldDeferrable.
	// The reader of the connection then does not serve them itself.
	deferrable
)

const fieldDeferrable = "deferrable"

// bodyKind selects the size limit and memory accounting of a request body.
type bodyKind byte

const (
	bodyText  bodyKind = iota // JSON, at most maxBodyText
	bodyTable                 // parsed, up to the frame limit
	bodyBytes                 // not parsed by the transport
)

// maxBodyText is ample for any client request and far below the frame limit, because
// parsed JSON takes many times its encoded size.
const maxBodyText = 1 << 20

// decode decodes a request. The number of large bodies decoded at once is limited: see
// bodies.
func (c *command[Q, R]) decode(req *Frame) (q Q, err error) {
	if c.body == bodyText && len(req.Body) > maxBodyText {
		return q, fmt.Errorf("%w: %d bytes exceed the limit of %d", errBadBody, len(req.Body), maxBodyText)
	}
	if req.bodies != nil && (c.body == bodyTable || c.body == bodyText && len(req.Body) > smallFrame) {
		req.bodies.reading <- struct{}{} // holders never block, so the wait is short
		defer func() { <-req.bodies.reading }()
	}
	return c.decodeRequest(req)
}

// site describes the server that encodes a response.
type site struct {
	broker string     // the broker group's name; "" for other servers
	frames *framePool // for the response

	signatures bool // the server checks them

	request *Frame // the one being served; set by serve
}

// outcome says what a response code gives the caller.
type outcome byte

const (
	failed    outcome = iota // an *Error
	responded                // a response
	both                     // a response and an *Error
)

func (c *command[Q, R]) outcomeOf(code protocol.Code) outcome {
	switch {
	case c.outcome != nil:
		return c.outcome(code)
	case code == protocol.Success:
		return responded
	}
	return failed
}

// Response fields that name the server that refused a request. RocketMQ uses the first in
// requests. The second is our extension.
const (
	fieldBroker     = "bname"
	fieldNameServer = "nsname"
)

// encode writes a request that c accepts to the empty frame f. to is the language
// of a receiving client, or LanguageUnknown.
func (c *command[Q, R]) encode(f *Frame, req protocol.Request, to Language) *Frame {
	q := req.(Q)
	f.Code = int32(c.codes[0])
	f.Language = LanguageGo
	f.Version = Version
	c.encodeRequest(q, f)
	if c.adapt != nil {
		c.adapt(to, q, f)
	}
	if req.Info().Oneway {
		f.Flag |= FlagOneway
	}
	return f
}

// read decodes a response. An error that is not an *Error means that it is malformed.
func (c *command[Q, R]) read(f *Frame) (*R, error) {
	code := protocol.Code(f.Code)
	kind := c.outcomeOf(code)
	var err error
	if kind != responded {
		e := &protocol.Error{Code: code, Remark: f.Remark}
		for _, field := range []string{fieldBroker, fieldNameServer} {
			if name, ok := f.Ext.Get(field); ok {
				e.Broker = name
				break
			}
		}
		if kind == failed {
			return nil, e
		}
		err = e
	}
	r, bad := c.decodeResponse(f)
	switch {
	case bad != nil && err != nil:
		return nil, err // an error response, such as an injected fault, may omit the fields
	case bad != nil:
		return nil, bad
	}
	return r, err
}

// serve passes a request to srv and returns the response frame. It returns nil for a
// one-way request, or if the handler gave up because ctx ended.
func (c *command[Q, R]) serve(ctx context.Context, srv protocol.Handler, at site, req *Frame) *Frame {
	f := at.frames.get().initResponse(req)
	var r *R
	var q Q
	made, err := req.bodies.reserve(ctx, c.body, req.Body)
	defer func(b *bodies) { b.release(made) }(req.bodies)
	if err == nil {
		q, err = c.decode(req)
	}
	if req.missing != "" {
		ctx = apache.WithMissingField(ctx, req.missing)
	}
	var refused *protocol.Error
	switch {
	case errors.As(err, &refused), err != nil && err == ctx.Err():
	case err != nil:
		err = protocol.Errorf(protocol.SystemError, "%s: %v", c.name, err)
	case at.signatures:
		r, err = protocol.Call[R](protocol.WithSignature(ctx, req.signature()), srv, q)
	default:
		r, err = protocol.Call[R](ctx, srv, q)
	}
	if req.buffer != nil && c.has(lendsBody) {
		req.buffer.Release()
	}
	if req.Oneway() || err != nil && ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		return nil
	}
	kind := responded
	if err != nil {
		e := protocol.AsError(err)
		f.Code, f.Remark = int32(e.Code), e.Remark
		if at.broker == "" {
			f.putIfAny(fieldNameServer, e.Broker)
		} else {
			f.putIfAny(fieldBroker, e.Broker)
		}
		if kind = c.outcomeOf(e.Code); kind == failed && c.onFailure != nil {
			c.onFailure(f)
		}
		if kind == failed && !req.fromPocketMQ() {
			f.Remark = advice.ReplaceGoNames(f.Remark)
		}
	}
	if r != nil && kind != failed {
		at.request = req
		c.encodeResponse(at, q, r, f)
	}
	return f
}

// fromPocketMQ reports whether this package has sent the frame. The official Go client has an older version.
func (f *Frame) fromPocketMQ() bool {
	return f.Language == LanguageGo && (f.Version == Version || f.Version == version493)
}

// responseTo returns an empty successful response in the request's header format.
func responseTo(req *Frame) *Frame { return new(Frame).initResponse(req) }

// initResponse is responseTo for an existing empty frame.
func (f *Frame) initResponse(req *Frame) *Frame {
	f.Flag = FlagResponse
	f.Opaque = req.Opaque
	f.Serialize = req.Serialize
	f.Language = LanguageGo
	f.Version = Version
	return f
}

// codec is a command of any request and response type.
type codec interface {
	title() string
	wire() []protocol.Code
	has(traits) bool
	goesTo(receiver) bool
	accepts(protocol.Request) bool
	encode(f *Frame, q protocol.Request, to Language) *Frame
	result(*Frame) (any, error)
	serve(ctx context.Context, srv protocol.Handler, at site, req *Frame) *Frame
}

func (s *spec) title() string          { return s.name }
func (s *spec) wire() []protocol.Code  { return s.codes }
func (s *spec) has(t traits) bool      { return s.traits&t != 0 }
func (s *spec) goesTo(r receiver) bool { return s.to&r != 0 }

func (c *command[Q, R]) accepts(q protocol.Request) bool {
	_, ok := q.(Q)
	return ok
}

// result is read with the results of protocol.Handler.
func (c *command[Q, R]) result(f *Frame) (any, error) {
	r, err := c.read(f)
	if r == nil {
		return nil, err
	}
	return r, err
}

// allCommands joins the lists of the cmd_<family>.go files.
func allCommands() []codec {
	return slices.Concat(
		sendCommands(), pullCommands(), clientCommands(), lockCommands(), offsetCommands(), queryCommands(),
		topicCommands(), groupCommands(), subscriptionCommands(), relayCommands(), haCommands(), metadataCommands(),
		registerCommands(), routeCommands(), topicListCommands(), kvConfigCommands(), replyCommands(),
		transactionCommands(), pendingCommands(), brokerConfigCommands(), popCommands(), assignmentCommands(),
		statsCommands(), inspectCommands(), accountCommands(), cleanupCommands(), liteCommands(), brokerListCommands(),
	)
}

// table maps wire codes to commands. A Transport builds one and shares it,
// read-only, with its listeners and connections.
type table map[protocol.Code]codec

func tableOf(commands []codec) table {
	t := make(table, len(commands))
	for _, c := range commands {
		for _, code := range c.wire() {
			t[code] = c
		}
	}
	return t
}

// incoming returns the command of a request frame, or nil if r does not serve it.
func (t table) incoming(f *Frame, r receiver) codec {
	if c := t[protocol.Code(f.Code)]; c != nil && c.goesTo(r) {
		return c
	}
	return nil
}

// outgoing returns the command that encodes q.
func (t table) outgoing(q protocol.Request) (codec, error) {
	if c := t[q.Info().Code]; c != nil && c.accepts(q) {
		return c, nil
	}
	return nil, protocol.Errorf(protocol.RequestCodeNotSupported, "%T has no wire format: use a request type of package protocol", q)
}
