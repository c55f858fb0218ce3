import sys

from rocketmq import ClientConfiguration, Credentials, FilterExpression, Message, Producer, SimpleConsumer

endpoint: str = sys.argv[1] if len(sys.argv) > 1 else "127.0.0.1:8081"
config = ClientConfiguration(endpoint, Credentials())

producer = Producer(config, ["orders"])
producer.startup()
message = Message()
message.topic = "orders"
message.body = b"order 1"
producer.send(message)
producer.shutdown()

consumer = SimpleConsumer(config, "billing", {"orders": FilterExpression()}, await_duration=5)
consumer.startup()
for received in consumer.receive(16, 30):  # up to 16 messages, invisible for 30 s
    print("received", received.body.decode())
    consumer.ack(received)
consumer.shutdown()
