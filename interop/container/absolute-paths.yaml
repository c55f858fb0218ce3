# Scripts and a config file under the version's directory, run as the user of Apache's image.
services:
  namesrv:
    image: pocketmq:latest
    command: /home/rocketmq/rocketmq-4.9.4/bin/mqnamesrv
    ports: ["9876:9876"]
  broker:
    image: pocketmq:latest
    user: "3000"
    command:
      - bash
      - -c
      - |
        echo brokerIP1=localhost >>/home/rocketmq/rocketmq-4.9.4/conf/broker.conf
        exec /home/rocketmq/rocketmq-4.9.4/bin/mqbroker -n namesrv:9876 -c ../conf/broker.conf --enable-proxy
    ports: ["10909:10909", "10911:10911", "8081:8081"]
