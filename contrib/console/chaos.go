package console

import (
	"context"
	"net/http"
	"time"

	"github.com/pocketmq/pocketmq/internal/text/i18n"
)

type chaosRequest struct {
	Setting string `json:"setting"`
}

type chaosStatus struct {
	Setting string       `json:"setting"`
	Faults  []chaosFault `json:"faults"`
	Report  string       `json:"report,omitempty"`
}

type chaosFault struct {
	Time   time.Time `json:"time"`
	Kind   string    `json:"kind"`
	Topic  string    `json:"topic"`
	Number int       `json:"number"`
	MsgID  string    `json:"msgId"`
	Text   string    `json:"text"`
}

func (c *Console) chaos(context.Context, *http.Request) (chaosStatus, error) {
	st, faults := c.cluster.Chaos(), []chaosFault{}
	for _, f := range st.Faults {
		faults = append(faults, chaosFault{f.Time, f.Kind, f.Topic, f.Number, f.MsgID, f.Text})
	}
	return chaosStatus{st.Setting, faults, st.Report}, nil
}

func (c *Console) setChaos(ctx context.Context, r *http.Request, q chaosRequest) (chaosStatus, error) {
	if err := c.cfg.Events.act(i18n.T("Chaos was set to %s.", q.Setting), func() error { return c.cluster.SetChaos(ctx, q.Setting) }); err != nil {
		return chaosStatus{}, err
	}
	return c.chaos(ctx, r)
}
