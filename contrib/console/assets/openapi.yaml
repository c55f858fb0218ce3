openapi: 3.0.3
info:
  title: PocketMQ console API
  version: "1"
  description: |
    Queries use GET and changes POST. Changes need `-http-write`. An empty request body is `{}`, and
    unknown fields are refused. Escape `%` in a name as `%25`. Later versions may add routes and
    response fields. docs/console.md has the access rules.

    all-messages and all-dead-letters refuse a topic of more than 100,000 messages or 64 MiB. They
    and scheduled omit the copies that chaos injects. Searches and offsets include them.

    Up to 1,000 faults may exist. Faults and link rules also apply to the API's own sends and reads.
    A heal waits up to 2 s until every broker group has a route.

    A request may have 8 MiB, of which 256 KiB for the URL or for everything but a message's body.
    New messages do not shift the pages of a list.

    A query that is not a wait allows 3 s for brokers. If only some respond, or a broker group is
    down, the result has a warning. scheduled and fast-forward need all masters. A broker's id is
    its configured one, also after a failover.

    Status 400 or 413 means that the request is invalid or too large, 401 or 403 that access is
    denied, 404 that its subject does not exist, 409 that it is not possible in this state, 503 that
    the cluster cannot serve it now, and 504 that a wait has failed.
servers:
  - url: .
security:
  - token: []
  - {}

paths:
  /healthz:
    get:
      operationId: health
      summary: Report whether a name server runs and every broker group can store messages.
      security: []
      responses:
        "200": {description: Healthy, content: {text/plain: {schema: {type: string}}}}
        "503": {description: The reasons, content: {text/plain: {schema: {type: string}}}}
  /metrics:
    get:
      operationId: metrics
      summary: Return Prometheus metrics, if the console is configured with them.
      responses:
        "200": {description: The metrics, content: {text/plain: {schema: {type: string}}}}
        default: {$ref: "#/components/responses/Error"}
  /api/overview:
    get:
      operationId: overview
      summary: List the servers, topics and consumer groups.
      responses:
        "200": {$ref: "#/components/responses/Overview"}
        default: {$ref: "#/components/responses/Error"}
  /api/events:
    get:
      operationId: events
      summary: List the last 1,000 events, oldest first.
      parameters:
        - $ref: "#/components/parameters/after"
        - {name: view, in: query, schema: {type: string, enum: [all, merged, main], default: all}, description: "merged counts repeats at their first event, and main also omits details."}
        - {name: text, in: query, schema: {type: string}, description: "Words that the type or the text must all contain, in any case."}
        - {name: last, in: query, schema: {type: integer, minimum: 1, maximum: 1000}, description: Returns only so many of the newest.}
      responses:
        "200": {$ref: "#/components/responses/EventList"}
        default: {$ref: "#/components/responses/Error"}
  /api/warnings:
    get:
      operationId: warnings
      summary: List what clients have done since the last reset that would fail at a default Apache RocketMQ, and the mistakes of a test.
      responses:
        "200": {$ref: "#/components/responses/WarningList"}
        default: {$ref: "#/components/responses/Error"}
  /api/reset:
    post:
      operationId: resetCluster
      summary: Return the cluster to its initial state, at the same addresses. The warning names faults that matched no node.
      responses:
        "200": {$ref: "#/components/responses/Partial"}
        default: {$ref: "#/components/responses/Error"}
  /api/chaos:
    get:
      operationId: chaos
      summary: Return the chaos setting and the injected faults.
      responses:
        "200": {$ref: "#/components/responses/Chaos"}
        default: {$ref: "#/components/responses/Error"}
    post:
      operationId: setChaos
      summary: Turn chaos on or off, and number the messages from 1 again. A cluster with a data directory refuses it.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/ChaosRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Chaos"}
        default: {$ref: "#/components/responses/Error"}
  /api/fast-forward:
    post:
      operationId: fastForward
      summary: Let time pass for delays, retries, transaction checks and invisible times.
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/DurationRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Forwarded"}
        default: {$ref: "#/components/responses/Error"}
  /api/scheduled:
    get:
      operationId: scheduled
      summary: List the pending delayed messages, timers and retries, earliest first.
      parameters:
        - $ref: "#/components/parameters/limit"
        - $ref: "#/components/parameters/page"
      responses:
        "200": {$ref: "#/components/responses/MessageList"}
        default: {$ref: "#/components/responses/Error"}
  /api/transactions:
    get:
      operationId: transactions
      summary: List the oldest open transactions.
      parameters:
        - {name: topic, in: query, schema: {type: string}}
        - $ref: "#/components/parameters/limit"
      responses:
        "200": {$ref: "#/components/responses/TransactionList"}
        default: {$ref: "#/components/responses/Error"}
  /api/topics/{topic}:
    get:
      operationId: topic
      summary: List the queues of a topic.
      parameters:
        - $ref: "#/components/parameters/topic"
      responses:
        "200": {$ref: "#/components/responses/Topic"}
        default: {$ref: "#/components/responses/Error"}
  /api/topics/{topic}/create:
    post:
      operationId: createTopic
      summary: Create or update a topic.
      parameters:
        - $ref: "#/components/parameters/topic"
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/TopicRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Partial"}
        default: {$ref: "#/components/responses/Error"}
  /api/topics/{topic}/settings:
    get:
      operationId: topicSettings
      summary: List the settings of a topic on each broker group.
      parameters:
        - $ref: "#/components/parameters/topic"
      responses:
        "200": {$ref: "#/components/responses/TopicSettingsList"}
        default: {$ref: "#/components/responses/Error"}
  /api/topics/{topic}/update:
    post:
      operationId: updateTopic
      summary: Change the given settings of a topic, and keep the others.
      parameters:
        - $ref: "#/components/parameters/topic"
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/TopicChange"}}}}
      responses:
        "200": {$ref: "#/components/responses/Partial"}
        default: {$ref: "#/components/responses/Error"}
  /api/topics/{topic}/delete:
    post:
      operationId: deleteTopic
      summary: Delete a topic with its messages and offsets. A missing topic is no error.
      parameters:
        - $ref: "#/components/parameters/topic"
      responses:
        "200": {$ref: "#/components/responses/Partial"}
        default: {$ref: "#/components/responses/Error"}
  /api/topics/{topic}/messages:
    get:
      operationId: searchMessages
      summary: Search a topic by id, or by any of key, tag, from and to. Newest first.
      parameters:
        - $ref: "#/components/parameters/topic"
        - $ref: "#/components/parameters/messageId"
        - $ref: "#/components/parameters/key"
        - $ref: "#/components/parameters/from"
        - $ref: "#/components/parameters/to"
        - $ref: "#/components/parameters/tag"
        - $ref: "#/components/parameters/limit"
        - $ref: "#/components/parameters/page"
      responses:
        "200": {$ref: "#/components/responses/MessageList"}
        default: {$ref: "#/components/responses/Error"}
    post:
      operationId: send
      summary: Send a message.
      parameters:
        - $ref: "#/components/parameters/topic"
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/SendRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Sent"}
        default: {$ref: "#/components/responses/Error"}
  /api/topics/{topic}/all-messages:
    get:
      operationId: allMessages
      summary: Return all messages of a topic with whole bodies, oldest first, once there are atLeast.
      parameters:
        - $ref: "#/components/parameters/topic"
        - $ref: "#/components/parameters/atLeast"
        - $ref: "#/components/parameters/timeout"
      responses:
        "200": {$ref: "#/components/responses/MessageList"}
        default: {$ref: "#/components/responses/Error"}
  /api/messages/{id}:
    get:
      operationId: message
      summary: Return one message with its whole body.
      parameters:
        - $ref: "#/components/parameters/offsetId"
      responses:
        "200": {$ref: "#/components/responses/Message"}
        default: {$ref: "#/components/responses/Error"}
  /api/messages/{id}/groups:
    get:
      operationId: deliveries
      summary: Tell what each consumer group has done with a message.
      parameters:
        - $ref: "#/components/parameters/offsetId"
      responses:
        "200": {$ref: "#/components/responses/DeliveryList"}
        default: {$ref: "#/components/responses/Error"}
  /api/messages/{id}/trace:
    get:
      operationId: trace
      summary: List what clients have recorded of a message in RMQ_SYS_TRACE_TOPIC.
      parameters:
        - $ref: "#/components/parameters/offsetId"
      responses:
        "200": {$ref: "#/components/responses/Trace"}
        default: {$ref: "#/components/responses/Error"}
  /api/groups:
    get:
      operationId: groupSettings
      summary: List all consumer groups with their settings.
      responses:
        "200": {$ref: "#/components/responses/GroupSettingsList"}
        default: {$ref: "#/components/responses/Error"}
  /api/groups/{group}:
    get:
      operationId: group
      summary: List the members and queues of a consumer group.
      parameters:
        - $ref: "#/components/parameters/group"
      responses:
        "200": {$ref: "#/components/responses/Group"}
        default: {$ref: "#/components/responses/Error"}
  /api/groups/{group}/create:
    post:
      operationId: createGroup
      summary: Create a consumer group, or replace its settings.
      parameters:
        - $ref: "#/components/parameters/group"
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/GroupRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Partial"}
        default: {$ref: "#/components/responses/Error"}
  /api/groups/{group}/update:
    post:
      operationId: updateGroup
      summary: Change the given settings of a consumer group, and keep the others.
      parameters:
        - $ref: "#/components/parameters/group"
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/GroupChange"}}}}
      responses:
        "200": {$ref: "#/components/responses/Partial"}
        default: {$ref: "#/components/responses/Error"}
  /api/groups/{group}/delete:
    post:
      operationId: deleteGroup
      summary: Delete a consumer group with its offsets and retries. Its dead letters stay.
      parameters:
        - $ref: "#/components/parameters/group"
      responses:
        "200": {$ref: "#/components/responses/Partial"}
        default: {$ref: "#/components/responses/Error"}
  /api/subscriptions:
    get:
      operationId: subscriptions
      summary: List the subscriptions of all consumer groups with their backlog.
      responses:
        "200": {$ref: "#/components/responses/SubscriptionList"}
        default: {$ref: "#/components/responses/Error"}
  /api/groups/{group}/jobs:
    get:
      operationId: jobs
      summary: Count the messages that a group has not consumed, and list the first of a key, of one state or of each state.
      parameters:
        - $ref: "#/components/parameters/group"
        - {name: state, in: query, schema: {$ref: "#/components/schemas/JobState"}}
        - {name: key, in: query, schema: {type: string}, description: A key or a message ID. It excludes state. The counts remain those of the group.}
        - $ref: "#/components/parameters/limit"
      responses:
        "200": {$ref: "#/components/responses/JobList"}
        default: {$ref: "#/components/responses/Error"}
  /api/groups/{group}/jobs/run:
    post:
      operationId: runJobs
      summary: Make retrying and scheduled jobs due now.
      description: The status is 404 if no job is found. If one job is refused, the others are still changed.
      parameters:
        - $ref: "#/components/parameters/group"
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/JobRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Partial"}
        default: {$ref: "#/components/responses/Error"}
  /api/groups/{group}/jobs/cancel:
    post:
      operationId: cancelJobs
      summary: Give up waiting, retrying and scheduled jobs. They leave no dead letter.
      description: The status is 404 if no job is found. If one job is refused, the others are still changed.
      parameters:
        - $ref: "#/components/parameters/group"
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/JobRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Partial"}
        default: {$ref: "#/components/responses/Error"}
  /api/groups/{group}/lite-lag:
    get:
      operationId: liteLag
      summary: The 100 lite topics in which a group lags most.
      parameters:
        - $ref: "#/components/parameters/group"
      responses:
        "200": {$ref: "#/components/responses/LiteLagList"}
        default: {$ref: "#/components/responses/Error"}
  /api/groups/{group}/subscriptions:
    get:
      operationId: groupSubscriptions
      summary: List the subscriptions of a consumer group with their backlog.
      parameters:
        - $ref: "#/components/parameters/group"
      responses:
        "200": {$ref: "#/components/responses/SubscriptionList"}
        default: {$ref: "#/components/responses/Error"}
  /api/groups/{group}/subscriptions/{topic}/create:
    post:
      operationId: createSubscription
      summary: Declare a subscription, which then lasts until it is deleted.
      parameters:
        - $ref: "#/components/parameters/group"
        - $ref: "#/components/parameters/topic"
      responses:
        "200": {$ref: "#/components/responses/Partial"}
        default: {$ref: "#/components/responses/Error"}
  /api/groups/{group}/subscriptions/{topic}/delete:
    post:
      operationId: deleteSubscription
      summary: End a subscription and give up its backlog.
      parameters:
        - $ref: "#/components/parameters/group"
        - $ref: "#/components/parameters/topic"
      responses:
        "200": {$ref: "#/components/responses/Partial"}
        default: {$ref: "#/components/responses/Error"}
  /api/groups/{group}/consumed:
    get:
      operationId: waitConsumed
      summary: Wait until a consumer group has finished every message and has no pending retry.
      parameters:
        - $ref: "#/components/parameters/group"
        - $ref: "#/components/parameters/timeout"
      responses:
        "200": {$ref: "#/components/responses/Empty"}
        default: {$ref: "#/components/responses/Error"}
  /api/groups/{group}/reset:
    post:
      operationId: resetOffsets
      summary: Move the offsets of a consumer group.
      parameters:
        - $ref: "#/components/parameters/group"
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/OffsetsRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Offsets"}
        default: {$ref: "#/components/responses/Error"}
  /api/groups/{group}/dead-letters:
    get:
      operationId: searchDeadLetters
      summary: Search the dead letters of a consumer group. Newest first.
      parameters:
        - $ref: "#/components/parameters/group"
        - $ref: "#/components/parameters/from"
        - $ref: "#/components/parameters/to"
        - $ref: "#/components/parameters/tag"
        - $ref: "#/components/parameters/limit"
        - $ref: "#/components/parameters/page"
      responses:
        "200": {$ref: "#/components/responses/MessageList"}
        default: {$ref: "#/components/responses/Error"}
  /api/groups/{group}/all-dead-letters:
    get:
      operationId: allDeadLetters
      summary: Return all dead letters with whole bodies, oldest first, once there are atLeast.
      parameters:
        - $ref: "#/components/parameters/group"
        - $ref: "#/components/parameters/atLeast"
        - $ref: "#/components/parameters/timeout"
      responses:
        "200": {$ref: "#/components/responses/MessageList"}
        default: {$ref: "#/components/responses/Error"}
  /api/dead-letters/{id}/resend:
    post:
      operationId: resendDeadLetter
      summary: Redeliver a dead letter to its group once.
      parameters:
        - $ref: "#/components/parameters/offsetId"
      responses:
        "200": {$ref: "#/components/responses/Empty"}
        default: {$ref: "#/components/responses/Error"}
  /api/dead-letters/{id}/delete:
    post:
      operationId: deleteDeadLetter
      summary: Delete a dead letter.
      parameters:
        - $ref: "#/components/parameters/offsetId"
      responses:
        "200": {$ref: "#/components/responses/Empty"}
        default: {$ref: "#/components/responses/Error"}
  /api/dead-letters/{id}/resend-and-delete:
    post:
      operationId: resendAndDeleteDeadLetter
      summary: Redeliver a dead letter to its group, and then delete it.
      parameters:
        - $ref: "#/components/parameters/offsetId"
      responses:
        "200": {$ref: "#/components/responses/Empty"}
        default: {$ref: "#/components/responses/Error"}
  /api/groups/{group}/add-consumer:
    post:
      operationId: addConsumer
      summary: Start a consumer. Only in the demo.
      parameters:
        - $ref: "#/components/parameters/group"
      responses:
        "200": {$ref: "#/components/responses/Consumer"}
        default: {$ref: "#/components/responses/Error"}
  /api/groups/{group}/remove-consumer:
    post:
      operationId: removeConsumer
      summary: Stop a consumer. Only in the demo.
      parameters:
        - $ref: "#/components/parameters/group"
      responses:
        "200": {$ref: "#/components/responses/Consumer"}
        default: {$ref: "#/components/responses/Error"}
  /api/lessons:
    get:
      operationId: lessons
      summary: List the lessons, and the progress of the running one. Only in the demo.
      responses:
        "200": {$ref: "#/components/responses/LessonList"}
        default: {$ref: "#/components/responses/Error"}
  /api/lessons/{lesson}/start:
    post:
      operationId: startLesson
      summary: Start a lesson in place of the running one. Its cluster has this API below /lessons/{run}/. Only in the demo.
      parameters:
        - {name: lesson, in: path, required: true, schema: {type: string}}
      responses:
        "200": {$ref: "#/components/responses/LessonRun"}
        default: {$ref: "#/components/responses/Error"}
  /api/lesson-runs/{run}/steps/{step}:
    post:
      operationId: takeLessonStep
      summary: Begin the step that is ready, without waiting for it. Repeating the request has no effect. Only in the demo.
      parameters:
        - $ref: "#/components/parameters/lessonRun"
        - {name: step, in: path, required: true, schema: {type: integer, minimum: 1}}
      responses:
        "200": {$ref: "#/components/responses/LessonRun"}
        default: {$ref: "#/components/responses/Error"}
  /api/lesson-runs/{run}/stop:
    post:
      operationId: stopLesson
      summary: End a lesson and close its cluster. Only in the demo.
      parameters:
        - $ref: "#/components/parameters/lessonRun"
      responses:
        "200": {$ref: "#/components/responses/Empty"}
        default: {$ref: "#/components/responses/Error"}
  /api/faults:
    get:
      operationId: faults
      summary: List the request faults. The warning names faults and link rules that have matched no node.
      responses:
        "200": {$ref: "#/components/responses/FaultList"}
        default: {$ref: "#/components/responses/Error"}
    post:
      operationId: injectFault
      summary: Inject a request fault.
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/FaultRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Fault"}
        default: {$ref: "#/components/responses/Error"}
  /api/faults/{id}:
    get:
      operationId: waitFault
      summary: Return a request fault, once it has atLeast hits.
      parameters:
        - $ref: "#/components/parameters/faultId"
        - $ref: "#/components/parameters/atLeast"
        - $ref: "#/components/parameters/timeout"
      responses:
        "200": {$ref: "#/components/responses/Fault"}
        default: {$ref: "#/components/responses/Error"}
  /api/faults/{id}/remove:
    post:
      operationId: removeFault
      summary: Remove a request fault.
      parameters:
        - $ref: "#/components/parameters/faultId"
      responses:
        "200": {$ref: "#/components/responses/Fault"}
        default: {$ref: "#/components/responses/Error"}
  /api/links/{action}:
    post:
      operationId: changeLink
      summary: Add or remove a link fault.
      parameters:
        - $ref: "#/components/parameters/linkAction"
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/LinkRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Empty"}
        default: {$ref: "#/components/responses/Error"}
  /api/brokers/{group}/{id}/{action}:
    post:
      operationId: controlBroker
      summary: Kill, restart, pause or resume a broker.
      parameters:
        - $ref: "#/components/parameters/brokerGroup"
        - $ref: "#/components/parameters/brokerId"
        - $ref: "#/components/parameters/action"
      responses:
        "200": {$ref: "#/components/responses/Empty"}
        default: {$ref: "#/components/responses/Error"}
  /api/brokers/{group}/{id}/settings:
    get:
      operationId: brokerSettings
      summary: Return a broker's settings by RocketMQ's names.
      parameters:
        - $ref: "#/components/parameters/brokerGroup"
        - $ref: "#/components/parameters/brokerId"
      responses:
        "200": {$ref: "#/components/responses/BrokerSettings"}
        default: {$ref: "#/components/responses/Error"}
  /api/brokers/{group}/{id}/delay:
    post:
      operationId: delayBroker
      summary: Delay each send at a broker. 0s ends it.
      parameters:
        - $ref: "#/components/parameters/brokerGroup"
        - $ref: "#/components/parameters/brokerId"
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/DurationRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Empty"}
        default: {$ref: "#/components/responses/Error"}
  /api/nameservers/{index}/{action}:
    post:
      operationId: controlNameServer
      summary: Kill, restart, pause or resume a name server.
      parameters:
        - $ref: "#/components/parameters/index"
        - $ref: "#/components/parameters/action"
      responses:
        "200": {$ref: "#/components/responses/Empty"}
        default: {$ref: "#/components/responses/Error"}

components:
  securitySchemes:
    token: {type: http, scheme: bearer, description: Required if the console has a token.}

  parameters:
    topic: {name: topic, in: path, required: true, schema: {type: string}}
    group: {name: group, in: path, required: true, schema: {type: string}, description: A consumer group.}
    offsetId: {name: id, in: path, required: true, schema: {type: string}, description: The offsetId of a message.}
    faultId: {name: id, in: path, required: true, schema: {type: integer, format: int64, minimum: 0}}
    lessonRun: {name: run, in: path, required: true, schema: {type: string}, description: The id of a LessonRun.}
    brokerGroup: {name: group, in: path, required: true, schema: {type: string}, description: A broker group.}
    brokerId: {name: id, in: path, required: true, schema: {type: integer, format: int64, minimum: 0}, description: "The configured ID, also after a failover."}
    index: {name: index, in: path, required: true, schema: {type: integer, format: int64, minimum: 0}}
    action: {name: action, in: path, required: true, schema: {type: string, enum: [kill, restart, pause, resume]}}
    linkAction: {name: action, in: path, required: true, schema: {type: string, enum: [cut, cut-one-way, drop, delay, heal, heal-all]}}
    after: {name: after, in: query, schema: {type: integer, format: int64, minimum: 0}, description: Skips the events up to this seq.}
    messageId: {name: id, in: query, schema: {type: string}, description: The id or offsetId of a message.}
    key: {name: key, in: query, schema: {type: string}}
    from: {name: from, in: query, schema: {type: string, format: date-time}}
    to: {name: to, in: query, schema: {type: string, format: date-time}}
    limit: {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 1000, default: 50}}
    tag: {name: tag, in: query, schema: {type: string}, description: "One tag, or several as a || b."}
    page: {name: after, in: query, schema: {type: string}, description: The next of the previous page.}
    atLeast: {name: atLeast, in: query, schema: {type: integer, minimum: 0, default: 0}, description: The number to wait for.}
    timeout: {name: timeout, in: query, schema: {$ref: "#/components/schemas/Duration"}, description: "At most 1h. Without it a wait lasts 45 s, and ends earlier if it cannot succeed."}

  responses:
    Error:
      description: |
        400, 413, 414: the request is invalid or too large. 401, 403: an access rule refuses it.
        404: no such topic, group, message, fault or member. 409: not possible in this state.
        503: the cluster cannot serve it now. 504: a wait has failed, and the error says why.
      content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}
    Chaos: {description: Success, content: {application/json: {schema: {$ref: "#/components/schemas/Chaos"}}}}
    Consumer: {description: Success, content: {application/json: {schema: {$ref: "#/components/schemas/Consumer"}}}}
    Empty: {description: Success, content: {application/json: {schema: {$ref: "#/components/schemas/Empty"}}}}
    EventList: {description: Success, content: {application/json: {schema: {$ref: "#/components/schemas/EventList"}}}}
    WarningList: {description: Success, content: {application/json: {schema: {$ref: "#/components/schemas/WarningList"}}}}
    Fault: {description: Success, content: {application/json: {schema: {$ref: "#/components/schemas/Fault"}}}}
    FaultList: {description: Success, content: {application/json: {schema: {$ref: "#/components/schemas/FaultList"}}}}
    Forwarded: {description: Success, content: {application/json: {schema: {$ref: "#/components/schemas/Forwarded"}}}}
    Group: {description: Success, content: {application/json: {schema: {$ref: "#/components/schemas/Group"}}}}
    LessonList: {description: Success, content: {application/json: {schema: {$ref: "#/components/schemas/LessonList"}}}}
    LessonRun: {description: Success, content: {application/json: {schema: {$ref: "#/components/schemas/LessonRun"}}}}
    Message: {description: Success, content: {application/json: {schema: {$ref: "#/components/schemas/Message"}}}}
    MessageList: {description: Success, content: {application/json: {schema: {$ref: "#/components/schemas/MessageList"}}}}
    Offsets: {description: Success, content: {application/json: {schema: {$ref: "#/components/schemas/Offsets"}}}}
    Overview: {description: Success, content: {application/json: {schema: {$ref: "#/components/schemas/Overview"}}}}
    Partial: {description: Success, content: {application/json: {schema: {$ref: "#/components/schemas/Partial"}}}}
    Sent: {description: Success, content: {application/json: {schema: {$ref: "#/components/schemas/Sent"}}}}
    BrokerSettings: {description: Success, content: {application/json: {schema: {$ref: "#/components/schemas/BrokerSettings"}}}}
    DeliveryList: {description: Success, content: {application/json: {schema: {$ref: "#/components/schemas/DeliveryList"}}}}
    Trace: {description: Success, content: {application/json: {schema: {$ref: "#/components/schemas/Trace"}}}}
    GroupSettingsList: {description: Success, content: {application/json: {schema: {$ref: "#/components/schemas/GroupSettingsList"}}}}
    SubscriptionList: {description: Success, content: {application/json: {schema: {$ref: "#/components/schemas/SubscriptionList"}}}}
    JobList: {description: Success, content: {application/json: {schema: {$ref: "#/components/schemas/JobList"}}}}
    LiteLagList: {description: Lite topics., content: {application/json: {schema: {$ref: "#/components/schemas/LiteLagList"}}}}
    TopicSettingsList: {description: Success, content: {application/json: {schema: {$ref: "#/components/schemas/TopicSettingsList"}}}}
    TransactionList: {description: Success, content: {application/json: {schema: {$ref: "#/components/schemas/TransactionList"}}}}
    Topic: {description: Success, content: {application/json: {schema: {$ref: "#/components/schemas/Topic"}}}}

  schemas:
    Duration: {type: string, description: "A number with the unit ms, s, m, h or d, or several. Days come first.", example: 1m30s}
    Empty: {type: object, properties: {}}
    Error:
      type: object
      required: [error]
      properties:
        error: {type: string}
    ChaosRequest:
      type: object
      required: [setting]
      properties:
        setting: {type: string, description: "off, or a seed or random with optional kinds.", example: "7:duplicate,busy"}
    Chaos:
      type: object
      required: [setting, faults]
      properties:
        setting: {type: string, description: "Repeats the run: a seed replaces random. It is off without chaos."}
        faults: {type: array, items: {$ref: "#/components/schemas/ChaosFault"}, description: "The first 1,000 since the start or a reset, oldest first."}
        report: {type: string, description: "The faults in lines, first those that have reached the application. Absent without any. The wording may change."}
    ChaosFault:
      type: object
      required: [time, kind, topic, number, msgId, text]
      properties:
        time: {type: string, format: date-time}
        kind: {type: string, example: duplicate}
        topic: {type: string}
        number: {type: integer, description: "Of the message in its topic, from 1."}
        msgId: {type: string, description: Empty if the producer has set none.}
        text: {type: string, description: What was done. The wording may change.}
    Lesson:
      type: object
      required: [id, title, about, conclusion, chart]
      properties:
        id: {type: string}
        title: {type: string}
        about: {type: string}
        conclusion: {type: string}
        chart: {type: string, enum: [sent, lag], description: The chart that shows its effects.}
    LessonList:
      type: object
      required: [lessons, inside]
      properties:
        lessons: {type: array, items: {$ref: "#/components/schemas/Lesson"}}
        run: {$ref: "#/components/schemas/LessonRun"}
        inside: {type: boolean, description: This is the API of a lesson's cluster.}
    LessonRun:
      type: object
      required: [id, lesson, changed, steps, columns, counts]
      properties:
        id: {type: string}
        lesson: {$ref: "#/components/schemas/Lesson"}
        changed: {type: boolean, description: A request other than a step has tried to change the lesson's cluster.}
        steps: {type: array, items: {$ref: "#/components/schemas/LessonStep"}}
        hanging: {type: array, items: {type: string}, description: The client IDs of the consumers whose handler hangs.}
        columns: {type: array, items: {type: string}, description: The names of the steps' figures.}
        counts: {$ref: "#/components/schemas/LessonCounts"}
    LessonStep:
      type: object
      required: [title, watch, button, state]
      properties:
        title: {type: string}
        watch: {type: string}
        button: {type: string}
        state: {type: string, enum: [later, ready, running, done, failed]}
        result: {type: string, description: "What happened, or why the step failed."}
        figures: {type: array, items: {type: integer}}
    LessonCounts:
      type: object
      required: [sent, failed, delivered, duplicated, waiting, lost]
      properties:
        sent: {type: integer, description: Messages that a broker has acknowledged.}
        failed: {type: integer, description: Sends that returned an error. Their messages may still be delivered.}
        delivered: {type: integer, description: Messages that a handler has finished at least once.}
        duplicated: {type: integer, description: Deliveries after a message's first.}
        waiting: {type: integer, description: Sent messages that are neither delivered nor lost.}
        lost: {type: integer, description: Sent messages that were undelivered when the consumers had read all that the brokers have.}
    Partial:
      type: object
      properties:
        warning: {type: string, description: Why the result or the change may be incomplete.}
    Queue:
      type: object
      required: [topic, broker, queue]
      properties:
        topic: {type: string}
        broker: {type: string}
        queue: {type: integer}
    Content:
      type: object
      properties:
        tag: {type: string}
        keys: {type: array, items: {type: string}}
        shardingKey: {type: string, description: Messages with equal keys keep their order.}
        properties: {type: object, additionalProperties: {type: string}}
        body: {type: string, description: Absent if the body is empty or not UTF-8.}
        bodyBase64: {type: string, format: byte, description: Replaces body.}
    SendRequest:
      description: Give body or bodyBase64, and at most one of delay, delayLevel and deliverAt.
      type: object
      allOf: [{$ref: "#/components/schemas/Content"}]
      properties:
        delay: {$ref: "#/components/schemas/Duration"}
        delayLevel: {type: integer, description: From 1.}
        deliverAt: {type: string, format: date-time}
    Sent:
      type: object
      allOf: [{$ref: "#/components/schemas/Partial"}]
      required: [id, offsetId, location, offset]
      properties:
        id: {type: string}
        offsetId: {type: string}
        location: {$ref: "#/components/schemas/Queue"}
        offset: {type: integer, format: int64}
    Message:
      type: object
      allOf: [{$ref: "#/components/schemas/Content"}]
      required: [id, offsetId, topic, location, offset, storeTime, bodySize]
      properties:
        id: {type: string}
        offsetId: {type: string}
        topic: {type: string, description: The original topic of a retry or dead letter.}
        location: {$ref: "#/components/schemas/Queue"}
        offset: {type: integer, format: int64}
        storeTime: {type: string, format: date-time}
        bodySize: {type: integer}
        truncated: {type: boolean, description: Only the first 4 KiB of the body are given.}
        retries: {type: integer}
        lastError: {type: string, description: Only PocketMQ's push consumer reports it.}
        due: {type: string, format: date-time, description: Of a scheduled message.}
        retryGroup: {type: string, description: Of a scheduled retry.}
        state: {$ref: "#/components/schemas/JobState"}
    MessageList:
      type: object
      allOf: [{$ref: "#/components/schemas/Partial"}]
      required: [messages]
      properties:
        messages: {type: array, items: {$ref: "#/components/schemas/Message"}}
        next: {type: string, description: The parameter after of the next page. Absent on the last.}
    DeliveryList:
      type: object
      allOf: [{$ref: "#/components/schemas/Partial"}]
      required: [groups]
      properties:
        groups: {type: array, items: {$ref: "#/components/schemas/Delivery"}}
    Delivery:
      type: object
      required: [group, state, failures]
      properties:
        group: {type: string}
        state: {type: string, enum: [waiting, inFlight, retrying, dead, consumed, filtered, passed], description: "passed is consumed or filtered, while no member is connected. A skipped message counts as consumed."}
        failures: {type: integer}
        due: {type: string, format: date-time, description: Of the next attempt.}
        lastError: {type: string}
    Trace:
      type: object
      allOf: [{$ref: "#/components/schemas/Partial"}]
      required: [steps]
      properties:
        steps: {type: array, items: {$ref: "#/components/schemas/TraceStep"}}
    TraceStep:
      type: object
      required: [kind, group, tookMs, success, retries]
      properties:
        kind: {type: string, enum: [Pub, SubBefore, SubAfter, EndTransaction]}
        time: {type: string, format: date-time}
        group: {type: string}
        tookMs: {type: integer, format: int64, description: Of Pub and SubAfter.}
        success: {type: boolean, description: Of Pub and SubAfter.}
        retries: {type: integer, description: Of SubBefore.}
        decision: {type: string, description: Of EndTransaction.}
    TransactionList:
      type: object
      allOf: [{$ref: "#/components/schemas/Partial"}]
      required: [transactions, total]
      properties:
        transactions: {type: array, items: {$ref: "#/components/schemas/Transaction"}}
        total: {type: integer}
    Transaction:
      type: object
      required: [id, offsetId, location, producerGroup, storeTime, checks]
      properties:
        id: {type: string}
        offsetId: {type: string}
        location: {$ref: "#/components/schemas/Queue"}
        producerGroup: {type: string}
        storeTime: {type: string, format: date-time}
        checks: {type: integer}
    Retention: {type: string, description: "A duration, never, or broker for the broker's retention.", example: 30d}
    LiteExpiration: {type: string, description: "After how long without a message a lite topic is deleted: 15m to 30d, or never.", example: 1h}
    MaxAge: {type: string, description: "The age at which messages are deleted, consumed or not, or never. It replaces the retention.", example: 7d}
    JobState: {type: string, enum: [waiting, running, retrying, scheduled, dead]}
    JobList:
      type: object
      allOf: [{$ref: "#/components/schemas/Partial"}]
      required: [counts, jobs]
      properties:
        counts: {$ref: "#/components/schemas/JobCounts"}
        jobs: {type: array, items: {$ref: "#/components/schemas/Message"}}
    JobRequest:
      type: object
      description: Has one of its fields.
      properties:
        key: {type: string, description: Selects all jobs with this key or message ID.}
        id: {type: string, description: Selects only the job with this message ID.}
    JobCounts:
      type: object
      required: [waiting, running, retrying, scheduled, dead]
      properties:
        waiting: {type: integer, format: int64}
        running: {type: integer, format: int64}
        retrying: {type: integer, format: int64}
        scheduled: {type: integer, format: int64}
        dead: {type: integer, format: int64}
    LiteGroup:
      type: object
      description: How a group reads lite topics. A change replaces all of these settings.
      properties:
        parent: {type: string, description: The topic that the group is bound to.}
        exclusive: {type: boolean}
        wildcard: {type: boolean}
        resetOnTakeover: {type: boolean}
        resetOnUnsubscribe: {type: boolean}
        quota: {type: integer, description: "Lite topics per client. The default is 2000, and -1 means no limit."}
    LiteLagList:
      type: object
      allOf: [{$ref: "#/components/schemas/Partial"}]
      required: [liteTopics]
      properties:
        liteTopics: {type: array, items: {$ref: "#/components/schemas/LiteLag"}}
    LiteLag:
      type: object
      required: [name, broker, lag]
      properties:
        name: {type: string}
        broker: {type: string}
        lag: {type: integer, format: int64}
        oldest: {type: string, format: date-time}
    TopicChange:
      type: object
      properties:
        writeQueues: {type: integer, description: "The queues that producers use. Without it, queues sets these too."}
        queues: {type: integer, description: Per broker group.}
        type: {type: string, enum: [NORMAL, FIFO, DELAY, TRANSACTION, PRIORITY, LITE, MIXED, UNSPECIFIED]}
        order: {type: boolean}
        retention: {$ref: "#/components/schemas/Retention"}
        liteExpiration: {$ref: "#/components/schemas/LiteExpiration"}
        maxAge: {$ref: "#/components/schemas/MaxAge"}
    TopicSettingsList:
      type: object
      allOf: [{$ref: "#/components/schemas/Partial"}]
      required: [brokers]
      properties:
        brokers: {type: array, items: {$ref: "#/components/schemas/TopicSettings"}}
    TopicSettings:
      type: object
      required: [broker, queues, writeQueues, perm, type, order, compacted, retention]
      properties:
        broker: {type: string}
        queues: {type: integer}
        writeQueues: {type: integer}
        perm: {type: string, example: RW-}
        type: {type: string}
        order: {type: boolean}
        compacted: {type: boolean}
        retention: {$ref: "#/components/schemas/Retention"}
        liteExpiration: {$ref: "#/components/schemas/LiteExpiration"}
        maxAge: {$ref: "#/components/schemas/MaxAge"}
    GroupChange:
      type: object
      properties:
        consume: {type: boolean, description: Whether the group may consume.}
        fifo: {type: boolean}
        maxRetries: {type: integer}
        retryDelays: {type: array, items: {$ref: "#/components/schemas/Duration"}, description: An empty list restores the delay levels.}
        lite: {$ref: "#/components/schemas/LiteGroup"}
    SubscriptionList:
      type: object
      allOf: [{$ref: "#/components/schemas/Partial"}]
      required: [subscriptions]
      properties:
        subscriptions: {type: array, items: {$ref: "#/components/schemas/Subscription"}}
    Subscription:
      type: object
      required: [group, topic, backlog, declared, expired, unused]
      properties:
        group: {type: string}
        topic: {type: string}
        backlog: {type: integer, format: int64}
        declared: {type: boolean}
        expired: {type: boolean}
        unused: {$ref: "#/components/schemas/Duration"}
    GroupSettingsList:
      type: object
      allOf: [{$ref: "#/components/schemas/Partial"}]
      required: [groups]
      properties:
        groups: {type: array, items: {$ref: "#/components/schemas/GroupSettings"}}
    GroupSettings:
      type: object
      required: [name, consume, fifo, maxRetries]
      properties:
        name: {type: string}
        consume: {type: boolean}
        fifo: {type: boolean}
        maxRetries: {type: integer}
        retryDelays: {type: array, items: {$ref: "#/components/schemas/Duration"}}
        lite: {$ref: "#/components/schemas/LiteGroup"}
        exponential: {type: boolean, description: The retry delays are an exponential back-off.}
    BrokerSettings:
      type: object
      required: [settings]
      properties:
        settings: {type: object, additionalProperties: {type: string}}
    TopicRequest:
      type: object
      properties:
        queues: {type: integer, description: Per broker group. The default is 8.}
        type: {type: string, enum: [NORMAL, FIFO, DELAY, TRANSACTION, PRIORITY, LITE, MIXED, UNSPECIFIED], description: What gRPC clients may send.}
        order: {type: boolean, description: Keeps each sharding key on its queue while a broker is down.}
        compacted: {type: boolean}
        brokers: {type: array, items: {type: string}, description: Broker groups. The default is all.}
        retention: {$ref: "#/components/schemas/Retention"}
        liteExpiration: {$ref: "#/components/schemas/LiteExpiration"}
        maxAge: {$ref: "#/components/schemas/MaxAge"}
    Topic:
      type: object
      allOf: [{$ref: "#/components/schemas/Partial"}]
      required: [queues]
      properties:
        queues: {type: array, items: {$ref: "#/components/schemas/TopicQueue"}}
    TopicQueue:
      type: object
      allOf: [{$ref: "#/components/schemas/Queue"}]
      required: [minOffset, maxOffset]
      properties:
        minOffset: {type: integer, format: int64}
        maxOffset: {type: integer, format: int64}
        lastStoreTime: {type: string, format: date-time}
    GroupRequest:
      type: object
      properties:
        fifo: {type: boolean, description: gRPC consumers receive each queue in order.}
        maxRetries: {type: integer, description: The default is 16. A remoting consumer's own limit overrides it.}
        retryDelays: {type: array, items: {$ref: "#/components/schemas/Duration"}, description: For gRPC push consumers. The last one repeats.}
        lite: {$ref: "#/components/schemas/LiteGroup"}
    Group:
      type: object
      allOf: [{$ref: "#/components/schemas/Partial"}]
      required: [name, broadcasting, orderly, members, queues]
      properties:
        name: {type: string}
        broadcasting: {type: boolean}
        orderly: {type: boolean}
        conflict: {type: string, description: How the members' subscriptions differ.}
        members: {type: array, items: {$ref: "#/components/schemas/GroupMember"}}
        queues: {type: array, items: {$ref: "#/components/schemas/GroupQueue"}}
        lagUnknown: {type: string, description: Why queues are missing.}
    GroupMember:
      type: object
      required: [clientId, addr, subscriptions]
      properties:
        clientId: {type: string}
        addr: {type: string}
        subscriptions: {type: object, additionalProperties: {type: string}}
    GroupQueue:
      type: object
      allOf: [{$ref: "#/components/schemas/Queue"}]
      required: [owners, committed, maxOffset, lag]
      properties:
        owners: {type: array, items: {type: string}}
        committed: {type: integer, format: int64}
        maxOffset: {type: integer, format: int64}
        lag: {type: integer, format: int64}
    OffsetsRequest:
      type: object
      required: [topic, to]
      properties:
        topic: {type: string}
        to: {type: string, description: "first, last or an RFC 3339 time."}
    Offsets:
      type: object
      allOf: [{$ref: "#/components/schemas/Partial"}]
      required: [offsets]
      properties:
        offsets: {type: array, items: {$ref: "#/components/schemas/QueueOffset"}}
        note: {type: string, description: Present if the group did not read the topic before.}
    QueueOffset:
      type: object
      allOf: [{$ref: "#/components/schemas/Queue"}]
      required: [offset]
      properties:
        offset: {type: integer, format: int64}
    Consumer:
      type: object
      required: [clientId]
      properties:
        clientId: {type: string}
    DurationRequest:
      type: object
      required: [duration]
      properties:
        duration: {$ref: "#/components/schemas/Duration"}
    Forwarded:
      type: object
      allOf: [{$ref: "#/components/schemas/Partial"}]
      properties:
        stalled: {type: array, items: {$ref: "#/components/schemas/StalledGroup"}, description: The groups that it stopped waiting for.}
    StalledGroup:
      type: object
      required: [group, reason]
      properties:
        group: {type: string}
        reason: {type: string}
    FaultRequest:
      description: All given selectors must match. Give at most one of error, drop and dropReply. Without an action it only counts.
      type: object
      properties:
        request: {type: string, enum: [send, pull, pop, ack, send-back, commit-offset, end-transaction, heartbeat, route]}
        code: {type: integer, description: A remoting request code. Replaces request.}
        node: {type: string, description: "The server, such as ns-0, broker-a/0 or broker-a."}
        from: {type: string, description: The caller. Official remoting clients have no name.}
        topic: {type: string}
        group: {type: string}
        times: {type: integer, description: How many requests it acts on. The default is all.}
        error: {type: string, description: Fails the request with this text.}
        errorCode: {type: integer, description: Fails the request with this remoting response code. The default is 1.}
        drop: {type: boolean, description: The request is lost.}
        dropReply: {type: boolean, description: The request is served and its response is lost.}
        delay: {$ref: "#/components/schemas/Duration"}
    Fault:
      type: object
      allOf: [{$ref: "#/components/schemas/FaultRequest"}]
      required: [id, hits]
      properties:
        id: {type: integer, format: int64}
        hits: {type: integer}
    FaultList:
      type: object
      allOf: [{$ref: "#/components/schemas/Partial"}]
      required: [faults]
      properties:
        faults: {type: array, items: {$ref: "#/components/schemas/Fault"}}
    LinkRequest:
      description: An end is a node, a broker group, an address or `*`. Only cut-one-way has a direction, and heal-all has no fields.
      type: object
      properties:
        from: {type: string}
        to: {type: string}
        duration: {allOf: [{$ref: "#/components/schemas/Duration"}], description: Only for delay.}
    Overview:
      description: The counters in and out restart with their broker.
      type: object
      required: [time, cluster, allowChanges, demo, lessons, chaos, nameServers, brokers, leases, producers, topics, groups]
      properties:
        time: {type: string, format: date-time}
        cluster: {type: string}
        allowChanges: {type: boolean}
        demo: {type: boolean}
        lessons: {type: boolean, description: The routes for lessons exist.}
        chaos: {type: string, description: "The chaos setting, or off."}
        nameServers: {type: array, items: {$ref: "#/components/schemas/NameServer"}}
        brokers: {type: array, items: {$ref: "#/components/schemas/Broker"}}
        leases: {type: array, items: {$ref: "#/components/schemas/Lease"}}
        producers: {type: array, items: {$ref: "#/components/schemas/Producer"}}
        topics: {type: array, items: {$ref: "#/components/schemas/TopicSummary"}}
        groups: {type: array, items: {$ref: "#/components/schemas/GroupSummary"}}
    NameServer:
      type: object
      required: [name, addr, state, brokers, routes, expireMs]
      properties:
        name: {type: string}
        addr: {type: string}
        state: {type: string, enum: [running, paused, stopped]}
        brokers: {type: integer}
        routes: {type: array, items: {$ref: "#/components/schemas/Registration"}}
        expireMs: {type: integer, format: int64, description: A broker leaves the routes at the first scan after this long without contact.}
    Registration:
      type: object
      required: [group, id, addr, ageMs]
      properties:
        group: {type: string}
        id: {type: integer, format: int64, description: 0 for the current master.}
        addr: {type: string}
        ageMs: {type: integer, format: int64, description: Since the last contact.}
    Lease:
      description: Of a broker group with failover, while its controller runs.
      type: object
      required: [group, master, epoch, leftMs, lengthMs, electing]
      properties:
        group: {type: string}
        master: {type: integer, format: int64}
        epoch: {type: integer, format: int64}
        leftMs: {type: integer, format: int64, description: "Until an election, unless the master renews the lease."}
        lengthMs: {type: integer, format: int64}
        electing: {type: boolean}
    Producer:
      description: One that the cluster has started, or another one that has sent messages over an open connection.
      type: object
      required: [name, group, rate, brokers]
      properties:
        name: {type: string, description: "The client ID, or the IP address of official clients."}
        group: {type: string}
        rate: {type: number, description: Messages stored per second over the last 2 to 3 s.}
        brokers: {type: array, items: {$ref: "#/components/schemas/ProducerBroker"}}
        faultTolerance: {$ref: "#/components/schemas/FaultTolerance"}
    ProducerBroker:
      type: object
      required: [name, share, rate]
      properties:
        name: {type: string, description: The broker group.}
        share: {type: number, description: "From 0 to 1, of the producer's rate. For an idle producer, of all its messages."}
        rate: {type: number}
        avoidedUntil: {type: string, format: date-time, description: Only while the producer avoids it.}
        latencyMs: {type: number, description: Of the last attempt. Only with latency fault tolerance.}
        unreachable: {type: boolean}
        isolation: {$ref: "#/components/schemas/Isolation"}
    Isolation:
      description: The latest isolation of a broker, which may have ended.
      type: object
      required: [latencyMs, failed, thresholdMs, since, until]
      properties:
        latencyMs: {type: number, description: Of the attempt that caused it.}
        failed: {type: boolean}
        thresholdMs: {type: number, description: Of the rule that applied.}
        since: {type: string, format: date-time}
        until: {type: string, format: date-time}
    FaultTolerance:
      description: Known only for a producer that the cluster has started.
      type: object
      required: [enabled, rules, failureMs, maxIsolated]
      properties:
        enabled: {type: boolean}
        rules: {type: array, items: {$ref: "#/components/schemas/LatencyRule"}}
        failureMs: {type: number, description: The latency that a failed attempt counts as.}
        maxIsolated: {type: number, description: The fraction of brokers that may be avoided at once. 0 is no limit.}
    LatencyRule:
      type: object
      required: [thresholdMs, avoidMs]
      properties:
        thresholdMs: {type: number}
        avoidMs: {type: number}
    Broker:
      type: object
      required: [group, id, addr, state, epoch, writable, delayMs, in, out, scheduled]
      properties:
        group: {type: string}
        id: {type: integer, format: int64}
        addr: {type: string}
        state: {type: string, enum: [running, paused, stopped]}
        role: {type: string, enum: [master, slave]}
        epoch: {type: integer, format: int64}
        writable: {type: boolean}
        problem: {type: string}
        delayMs: {type: integer, format: int64}
        in: {type: integer, format: int64}
        out: {type: integer, format: int64}
        scheduled: {type: integer, format: int64}
        replication: {$ref: "#/components/schemas/Replication"}
        kept: {type: array, items: {$ref: "#/components/schemas/Kept"}}
        space: {$ref: "#/components/schemas/Space"}
        writesDisabled: {type: boolean, description: The routes do not offer this master to producers.}
        replaced: {type: boolean, description: This master has not learned of its successor.}
        cutFrom: {type: array, items: {type: string}, description: The other ends of its links that this API or a lesson has cut.}
    Space:
      description: The data directory of a running broker.
      type: object
      required: [dirBytes, maxBytes, roomBytes]
      properties:
        dirBytes: {type: integer, format: int64}
        maxBytes: {type: integer, format: int64, description: The limit of the directory. 0 means none.}
        roomBytes: {type: integer, format: int64, description: What sends may still add. -1 means that the broker watches no limit and no disk.}
    Kept:
      description: Unconsumed messages or dead letters that retention spares.
      type: object
      required: [group, topic, messages]
      properties:
        group: {type: string}
        topic: {type: string}
        messages: {type: integer, format: int64}
    Replication:
      type: object
      required: [connected, inSync, lagMessages, lagMs]
      properties:
        connected: {type: boolean}
        inSync: {type: boolean}
        lagMessages: {type: integer, format: int64}
        lagMs: {type: integer, format: int64}
    TopicSummary:
      type: object
      required: [name, system, in]
      properties:
        name: {type: string}
        system: {type: boolean}
        in: {type: integer, format: int64}
    GroupSummary:
      type: object
      required: [name, out, lag, inFlight, retries, deadLetters]
      properties:
        name: {type: string}
        out: {type: integer, format: int64}
        lag: {type: integer, format: int64}
        inFlight: {type: integer, format: int64}
        retries: {type: integer, format: int64}
        deadLetters: {type: integer, format: int64}
        lagUnknown: {type: string, description: Why lag is only the known part.}
        acked: {type: integer, format: int64, description: Popped messages that were acknowledged.}
        outByBroker: {type: object, additionalProperties: {type: integer, format: int64}}
    WarningList:
      type: object
      required: [warnings]
      properties:
        warnings: {type: array, items: {type: string}}
    EventList:
      type: object
      required: [events]
      properties:
        events: {type: array, items: {$ref: "#/components/schemas/Event"}}
    Event:
      type: object
      required: [seq, time, node, type, text, fields]
      properties:
        seq: {type: integer, format: int64}
        time: {type: string, format: date-time}
        node: {type: string}
        type: {type: string, description: "A type of pocketmq.Event, or one of the console's own, Action, AvoidanceEnded and AvoidanceLimited."}
        text: {type: string, description: "One sentence. For a pocketmq.Event, that of eventtext.Sentence."}
        detail: {type: boolean, description: It only accompanies another event.}
        fields: {type: object, additionalProperties: {type: string}}
        repeats: {type: integer, description: How many more reports were merged into it.}
        lastTime: {type: string, format: date-time, description: Of the last repeat.}
        otherNodes: {type: array, items: {type: string}, description: The other nodes whose first report was merged into it.}
