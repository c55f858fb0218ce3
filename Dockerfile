# The pocketmq server, which also replaces Apache RocketMQ's image. See docs/install.md.
FROM golang:1.26-alpine AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG VERSION=
RUN CGO_ENABLED=0 go build -trimpath -ldflags "-s -w -X main.buildVersion=$VERSION" -o /out/pocketmq ./cmd/pocketmq
RUN CGO_ENABLED=0 go build -trimpath -ldflags "-s -w" -o /out/as-rocketmq ./internal/cli/storeuser/launcher

FROM alpine:3.22
ENV ROCKETMQ_HOME=/home/rocketmq/rocketmq
ENV ROCKETMQ_VERSION=5.3.3
# Fixtures for Apache's image use bash in commands and health checks.
RUN apk add --no-cache bash
COPY cmd/pocketmq/image /tmp/image
COPY --from=build /out/as-rocketmq /tmp/image/as-rocketmq
RUN sh /tmp/image/install && rm -r /tmp/image
COPY --from=build /out/pocketmq /usr/local/bin/pocketmq
USER 10001:10001
WORKDIR $ROCKETMQ_HOME/bin
VOLUME /data
# Name server, the broker's VIP channel, broker, replication (mqbroker only), gRPC.
EXPOSE 9876 10909 10911 10912 8081
HEALTHCHECK --interval=5s --timeout=3s --start-period=60s CMD ["healthcheck"]
STOPSIGNAL SIGTERM
ENTRYPOINT ["entrypoint"]
