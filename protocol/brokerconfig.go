package protocol

// Request codes for a broker's settings.
const (
	CodeUpdateBrokerConfig Code = 25
	CodeGetBrokerConfig    Code = 26
)

// Broker settings that decide what a client may request. RocketMQ 4 has neither.
const (
	SettingTimers          = "timerWheelEnable"         // "true": the TIMER_ properties delay a message
	SettingServerSideReset = "useServerSideResetOffset" // "true": a reset takes a queue and an offset, and needs no members
)

// GetBrokerConfigRequest requests the settings of a broker. Java: GET_BROKER_CONFIG.
type GetBrokerConfigRequest struct{}

func (*GetBrokerConfigRequest) response(*GetBrokerConfigResponse) {}
func (*GetBrokerConfigRequest) Info() Info                        { return Info{Code: CodeGetBrokerConfig} }

// GetBrokerConfigResponse holds the settings by RocketMQ name. PocketMQ reports its
// identity, features and main settings. Java: BrokerConfig, MessageStoreConfig.
type GetBrokerConfigResponse struct{ Settings map[string]string }

// UpdateBrokerConfigRequest changes settings of one broker atomically. PocketMQ responds
// with NoPermission if the broker's config does not allow a key, and with InvalidParameter
// if a value is invalid. Java: UPDATE_BROKER_CONFIG.
type UpdateBrokerConfigRequest struct {
	Settings string // lines of name=value
}

func (*UpdateBrokerConfigRequest) response(*UpdateBrokerConfigResponse) {}
func (*UpdateBrokerConfigRequest) Info() Info                           { return Info{Code: CodeUpdateBrokerConfig} }

// UpdateBrokerConfigResponse acknowledges an UpdateBrokerConfigRequest.
type UpdateBrokerConfigResponse struct{}
