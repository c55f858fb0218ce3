package remoting

import "github.com/pocketmq/pocketmq/protocol"

// codeCleanExpiredQueues is the other wire code of DeleteExpired.
const codeCleanExpiredQueues protocol.Code = 306

func cleanupCommands() []codec {
	return []codec{
		define(spec{to: toBroker, traits: lasting, codes: []protocol.Code{protocol.CodeDeleteExpired, codeCleanExpiredQueues}},
			noFields[protocol.DeleteExpiredRequest], nil),
		define(spec{to: toBroker, traits: lasting}, noFields[protocol.CleanUnusedTopicsRequest], nil),
	}
}
