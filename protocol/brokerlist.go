package protocol

// Request codes about the list of broker groups. Only PocketMQ has them. Their lists and changes are
// JSON in a form that is internal to it; see docs/internals/broker-groups.md.
const (
	CodeMergeBrokerList Code = 31_021
	CodeDeferChange     Code = 31_022
	CodeCatchUp         Code = 31_023
)

// MergeBrokerListRequest merges a list of broker groups into that of a name server.
type MergeBrokerListRequest struct {
	List    []byte // empty = only read
	Durable bool   // fail, and change nothing, unless the result is saved
}

func (*MergeBrokerListRequest) response(*MergeBrokerListResponse) {}
func (*MergeBrokerListRequest) Info() Info                        { return Info{Code: CodeMergeBrokerList} }

// MergeBrokerListResponse has the resulting list.
type MergeBrokerListResponse struct{ List []byte }

// DeferChangeRequest has a broker store a change of a topic or consumer group for stopped broker
// groups. It needs the permission for that change.
type DeferChangeRequest struct {
	BrokerNames []string
	Change      []byte
}

func (*DeferChangeRequest) response(*DeferChangeResponse) {}
func (*DeferChangeRequest) Info() Info                    { return Info{Code: CodeDeferChange} }

// DeferChangeResponse confirms that a name server has saved the change.
type DeferChangeResponse struct{}

// CatchUpRequest makes a broker read the list of broker groups at its name servers. If one does not
// respond, it takes List, provided that has the addresses that it knows.
type CatchUpRequest struct{ List []byte }

func (*CatchUpRequest) response(*CatchUpResponse) {}
func (*CatchUpRequest) Info() Info                { return Info{Code: CodeCatchUp} }

// CatchUpResponse confirms that the broker serves no request before it has applied them.
type CatchUpResponse struct{}
