package remoting

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/protocol"
)

func assignmentCommands() []codec {
	return []codec{
		// Java: QueryAssignmentRequestBody, QueryAssignmentResponseBody.
		define(spec{to: toBroker},
			func(b *binder, q *protocol.QueryAssignmentRequest) {
				b.object(func(o object) {
					o.text("clientId", &q.ClientID)
					o.text("consumerGroup", &q.Group)
					enum(o, "messageModel", &q.Model, protocol.MessageModel.String, modelOf)
					o.text("strategyName", &q.Strategy)
					o.text("topic", &q.Topic)
				})
			}, assignmentResponse),

		// Java: SetMessageRequestModeRequestBody.
		define(spec{to: toBroker, traits: lasting},
			func(b *binder, q *protocol.SetRequestModeRequest) {
				b.object(func(o object) { requestMode(o, &q.GroupRequestMode) })
			}, nil),

		define(spec{to: toBroker}, noFields[protocol.GetAllRequestModesRequest], requestModesResponse),
	}
}

func assignmentResponse(b *binder, r *protocol.QueryAssignmentResponse) {
	const name = "messageQueueAssignments"
	b.object(func(o object) {
		if !o.has(name, r.Decided) {
			return
		}
		decoded(b, &r.Decided, true)
		list(o, name, &r.Assignments, func(o object, a *protocol.Assignment) {
			nested(o, "messageQueue", &a.Queue, queue)
			o.mode(&a.Pop)
		})
		sortDecoded(o, r.Assignments, func(a, b protocol.Assignment) int { return a.Queue.Compare(b.Queue) })
	})
}

// Java: MessageRequestModeSerializeWrapper.
func requestModesResponse(b *binder, r *protocol.GetAllRequestModesResponse) {
	b.irregular(func(w *writer) {
		w.object("messageRequestModeMap")
		for i, m := range r.Modes {
			if i == 0 || m.Topic != r.Modes[i-1].Topic {
				w.object(m.Topic)
			}
			nested(object{b: b, w: w}, m.Group, &m, requestMode)
			if i == len(r.Modes)-1 || m.Topic != r.Modes[i+1].Topic {
				w.close('}')
			}
		}
		w.close('}')
	}, func(v Value) {
		v.Get("messageRequestModeMap").Each(func(_, groups Value) {
			groups.Each(func(_, mode Value) { requestMode(object{b: b, decoding: true, v: mode}, appendZero(&r.Modes)) })
		})
		slices.SortStableFunc(r.Modes, func(a, b protocol.GroupRequestMode) int {
			return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Group, b.Group))
		})
	})
}

func requestMode(o object, m *protocol.GroupRequestMode) {
	o.text("consumerGroup", &m.Group)
	o.mode(&m.Pop)
	o.strict().int("popShareQueueNum", &m.ShareQueues)
	o.text("topic", &m.Topic)
}

// mode binds the member "mode", which defaults to PULL. Java: MessageRequestMode.
func (o object) mode(pop *bool) {
	mode := "PULL"
	if *pop {
		mode = "POP"
	}
	if o.has("mode", true) {
		o.text("mode", &mode)
	}
	if mode != "POP" && mode != "PULL" {
		o.b.check(fmt.Errorf("%w: mode is %q: use PULL or POP", errBadBody, truncate.To(mode, maxQuoted)))
	}
	decoded(o.b, pop, mode == "POP")
}
