package protocol

// Request codes for a name server's configuration.
const (
	CodePutKVConfig            Code = 100
	CodeGetKVConfig            Code = 101
	CodeDeleteKVConfig         Code = 102
	CodeListKVConfig           Code = 219
	CodeUpdateNameServerConfig Code = 318
	CodeGetNameServerConfig    Code = 319
)

// UpdateNameServerConfigRequest is UpdateBrokerConfigRequest for a name server.
type UpdateNameServerConfigRequest struct {
	Settings string // lines of name=value
}

func (*UpdateNameServerConfigRequest) response(*UpdateNameServerConfigResponse) {}
func (*UpdateNameServerConfigRequest) Info() Info                               { return Info{Code: CodeUpdateNameServerConfig} }

// UpdateNameServerConfigResponse acknowledges an UpdateNameServerConfigRequest.
type UpdateNameServerConfigResponse struct{}

// GetNameServerConfigRequest requests the settings of a name server.
type GetNameServerConfigRequest struct{}

func (*GetNameServerConfigRequest) response(*GetNameServerConfigResponse) {}
func (*GetNameServerConfigRequest) Info() Info                            { return Info{Code: CodeGetNameServerConfig} }

// GetNameServerConfigResponse holds the settings by RocketMQ name. Java: NamesrvConfig.
type GetNameServerConfigResponse struct{ Settings map[string]string }

// NamespaceOrderTopic is the KV namespace of ordered topics. It maps a topic to the queues
// to send to, such as "broker-a:4;broker-b:4". The topic's route includes the value, and
// brokers receive it when they register. Java: NamesrvUtil.NAMESPACE_ORDER_TOPIC_CONFIG.
const NamespaceOrderTopic = "ORDER_TOPIC_CONFIG"

// PutKVConfigRequest sets a value in a name server's KV configuration. Name servers do not
// share it, so tools write to each one. Java: PutKVConfigRequestHeader.
type PutKVConfigRequest struct {
	Namespace string // not empty
	Key       string // not empty
	Value     string
}

func (*PutKVConfigRequest) response(*PutKVConfigResponse) {}
func (*PutKVConfigRequest) Info() Info                    { return Info{Code: CodePutKVConfig} }

// PutKVConfigResponse acknowledges a PutKVConfigRequest. The value is persisted if the
// name server has a data directory.
type PutKVConfigResponse struct{}

// GetKVConfigRequest requests one value. Java: GetKVConfigRequestHeader.
type GetKVConfigRequest struct {
	Namespace string
	Key       string
}

func (*GetKVConfigRequest) response(*GetKVConfigResponse) {}
func (*GetKVConfigRequest) Info() Info                    { return Info{Code: CodeGetKVConfig} }

// GetKVConfigResponse holds the value. A missing key is an *Error of code QueryNotFound.
type GetKVConfigResponse struct{ Value string }

// DeleteKVConfigRequest removes one value. A missing key is not an error.
// Java: DeleteKVConfigRequestHeader.
type DeleteKVConfigRequest struct {
	Namespace string
	Key       string
}

func (*DeleteKVConfigRequest) response(*DeleteKVConfigResponse) {}
func (*DeleteKVConfigRequest) Info() Info                       { return Info{Code: CodeDeleteKVConfig} }

// DeleteKVConfigResponse acknowledges a DeleteKVConfigRequest.
type DeleteKVConfigResponse struct{}

// ListKVConfigRequest requests everything in a namespace.
// Java: GetKVListByNamespaceRequestHeader.
type ListKVConfigRequest struct{ Namespace string }

func (*ListKVConfigRequest) response(*ListKVConfigResponse) {}
func (*ListKVConfigRequest) Info() Info                     { return Info{Code: CodeListKVConfig} }

// ListKVConfigResponse holds the values by key. The caller owns the map. A namespace that
// was never written is an *Error of code QueryNotFound.
type ListKVConfigResponse struct{ Table map[string]string }
