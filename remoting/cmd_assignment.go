package remoting

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pocketmq/pocketmq/internal/clip"
	"github.com/pocketmq/pocketmq/protocol"
)

func assignmentCommands() []codec {
	return []codec{
		// Java: QueryAssignmentRequestBody, QueryAssignmentResponseBody.
		define(spec{to: toBroker},
			func(b *binder, q *protocol.QueryAssignmentRequest) {
				b.object(func(w *writer) {
					w.text("clientId", q.ClientID)
					w.text("consumerGroup", q.Group)
					w.text("messageModel", q.Model.String())
					w.text("strategyName", q.Strategy)
					w.text("topic", q.Topic)
				}, func(v Value) {
					q.ClientID, q.Group, q.Topic = v.Get("clientId").Text(), v.Get("consumerGroup").Text(), v.Get("topic").Text()
					q.Model, q.Strategy = modelOf(v.Get("messageModel").Text()), v.Get("strategyName").Text()
				})
			}, assignmentResponse),

		// Java: SetMessageRequestModeRequestBody.
		define(spec{to: toBroker, traits: lasting},
			func(b *binder, q *protocol.SetRequestModeRequest) {
				b.body(b.f.object,
					func(w *writer) { w.requestMode(q.GroupRequestMode) },
					func(v Value) { q.GroupRequestMode = b.requestMode(v) })
			}, nil),

		define(spec{to: toBroker}, noFields[protocol.GetAllRequestModesRequest], requestModesResponse),
	}
}

func assignmentResponse(b *binder, r *protocol.QueryAssignmentResponse) {
	const member = "messageQueueAssignments"
	b.object(func(w *writer) {
		if !r.Decided {
			return
		}
		w.list(member)
		for _, a := range r.Assignments {
			w.open('{')
			w.name("messageQueue")
			w.queue(a.Queue.BrokerName, a.Queue.Topic, a.Queue.QueueID)
			w.text("mode", nameOfMode(a.Pop))
			w.close('}')
		}
		w.close(']')
	}, func(v Value) {
		r.Decided = !v.Get(member).Null()
		for _, a := range v.Get(member).List() {
			r.Assignments = append(r.Assignments, protocol.Assignment{Queue: queueOf(a.Get("messageQueue")), Pop: b.isPop(a)})
		}
		slices.SortStableFunc(r.Assignments, func(a, b protocol.Assignment) int { return a.Queue.Compare(b.Queue) })
	})
}

// Java: MessageRequestModeSerializeWrapper.
func requestModesResponse(b *binder, r *protocol.GetAllRequestModesResponse) {
	b.object(func(w *writer) {
		w.object("messageRequestModeMap")
		for i, m := range r.Modes {
			if i == 0 || m.Topic != r.Modes[i-1].Topic {
				w.object(m.Topic)
			}
			w.name(m.Group)
			w.requestMode(m)
			if i == len(r.Modes)-1 || m.Topic != r.Modes[i+1].Topic {
				w.close('}')
			}
		}
		w.close('}')
	}, func(v Value) {
		v.Get("messageRequestModeMap").Each(func(_, groups Value) {
			groups.Each(func(_, mode Value) { r.Modes = append(r.Modes, b.requestMode(mode)) })
		})
		slices.SortStableFunc(r.Modes, func(a, b protocol.GroupRequestMode) int {
			return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Group, b.Group))
		})
	})
}

func (w *writer) requestMode(m protocol.GroupRequestMode) {
	w.open('{')
	w.text("consumerGroup", m.Group)
	w.text("mode", nameOfMode(m.Pop))
	w.int("popShareQueueNum", int64(m.ShareQueues))
	w.text("topic", m.Topic)
	w.close('}')
}

func (b *binder) requestMode(v Value) protocol.GroupRequestMode {
	return protocol.GroupRequestMode{
		Group: v.Get("consumerGroup").Text(), Topic: v.Get("topic").Text(),
		RequestMode: protocol.RequestMode{Pop: b.isPop(v), ShareQueues: b.strict.int(v, "popShareQueueNum", 0)},
	}
}

// Java: MessageRequestMode.
func nameOfMode(pop bool) string {
	if pop {
		return "POP"
	}
	return "PULL"
}

// isPop reads the member "mode", which defaults to PULL.
func (b *binder) isPop(of Value) bool {
	mode := of.Get("mode")
	if !mode.Null() && mode.Text() != "POP" && mode.Text() != "PULL" {
		b.check(fmt.Errorf("%w: mode is %q: use PULL or POP", errBadBody, clip.To(mode.Text(), maxQuoted)))
	}
	return mode.Text() == "POP"
}
