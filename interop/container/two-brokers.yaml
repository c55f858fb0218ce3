# Brokers with mounted files and directories. Each advertises its container's address.
services:
  namesrv:
    image: pocketmq:latest
    command: sh mqnamesrv
    ports: ["9876:9876"]
    volumes: ["names-logs:/home/rocketmq/logs"]
  broker-a:
    image: pocketmq:latest
    command: sh mqbroker
    environment: [NAMESRV_ADDR=namesrv:9876]
    volumes: ["a-logs:/home/rocketmq/logs", "a-store:/home/rocketmq/store"]
  broker-b:
    image: pocketmq:latest
    command: sh mqbroker -n namesrv:9876 -c /opt/rocketmq-5.3.1/conf/broker.conf
    environment: [NAMESRV_ADDR=namesrv:9876]
    volumes: ["b-store:/home/rocketmq/store", "./broker-b.conf:/opt/rocketmq-5.3.1/conf/broker.conf"]
  proxy:
    image: pocketmq:latest
    command: sh mqproxy
    environment: [NAMESRV_ADDR=namesrv:9876]
    ports: ["8081:8081"]

volumes:
  names-logs:
  a-logs:
  a-store:
  b-store:
