// Drives the Node.js SDK. driver_test.go describes the requests.
import { randomUUID } from 'node:crypto';
import { createInterface } from 'node:readline';
import {
  ConsumeResult, FilterExpression, LitePushConsumerImpl, type MessageView, OffsetOption, Producer, PushConsumer, SimpleConsumer,
} from 'rocketmq-client-nodejs';
import { FilterType, TransactionResolution } from 'rocketmq-client-nodejs/proto/apache/rocketmq/v2/definition_pb';

type Fields = Record<string, string>;
type Request = ReadonlyMap<string, string>;

const producers = new Map<string, Producer>();
const simples = new Map<string, SimpleConsumer>();
const pushes = new Map<string, PushConsumer>();
const lites = new Map<string, LitePushConsumerImpl>();
const transactions = new Map<string, ReturnType<Producer['beginTransaction']>>();
const received = new Map<string, MessageView>();
const verdicts = new Map<string, (ok: boolean) => void>();

function need<T>(map: ReadonlyMap<string, T>, key: string): T {
  const value = map.get(key);
  if (value === undefined) throw new Error(`${key} is missing`);
  return value;
}

function write(fields: Fields): void {
  console.log(new URLSearchParams(fields).toString());
}

function report(client: string, ref: string, m: MessageView): void {
  write({
    client, ref, messageId: m.messageId, body: m.body.toString(), tag: m.tag ?? '', keys: [...m.keys].sort().join(' '),
    messageGroup: m.messageGroup ?? '', n: m.properties.get('n') ?? '', attempt: String(m.deliveryAttempt),
    liteTopic: m.liteTopic ?? '',
  });
}

function ask(client: string, m: MessageView): Promise<boolean> {
  return new Promise((resolve) => {
    const ref = randomUUID();
    verdicts.set(ref, resolve);
    report(client, ref, m);
  });
}

function create(name: string, q: Request): Producer | SimpleConsumer | PushConsumer {
  const topic = need(q, 'topic'), key = q.get('key'), sql = q.get('sql');
  const options = {
    endpoints: need(q, 'endpoint'), namespace: '', requestTimeout: 10_000,
    sessionCredentials: key ? { accessKey: key, accessSecret: need(q, 'secret') } : undefined,
  };
  if (q.get('op') === 'producer') {
    const check = async (m: MessageView): Promise<TransactionResolution> =>
      await ask(name, m) ? TransactionResolution.COMMIT : TransactionResolution.ROLLBACK;
    return need(producers.set(name, new Producer({ ...options, topic, checker: { check } })), name);
  }
  const filter = sql ? new FilterExpression(sql, FilterType.SQL) : new FilterExpression(q.get('tags') ?? '*');
  const consumer = { ...options, consumerGroup: need(q, 'group'), subscriptions: new Map([[topic, filter]]) };
  if (q.get('op') === 'simple') {
    return need(simples.set(name, new SimpleConsumer({ ...consumer, awaitDuration: 5000 })), name);
  }
  const consume = async (m: MessageView): Promise<ConsumeResult> =>
    await ask(name, m) ? ConsumeResult.SUCCESS : ConsumeResult.FAILURE;
  if (q.get('op') === 'lite-push') {
    return need(lites.set(name, new LitePushConsumerImpl({ ...consumer, bindTopic: topic, messageListener: { consume } })), name);
  }
  return need(pushes.set(name, new PushConsumer({ ...consumer, messageListener: { consume } })), name);
}

async function send(producer: Producer, q: Request): Promise<Fields> {
  const n = q.get('n'), due = q.get('due'), priority = q.get('priority'), transaction = q.get('transaction');
  const receipt = await producer.send({
    topic: need(q, 'topic'), body: Buffer.from(need(q, 'body')), tag: q.get('tag'), keys: q.get('keys')?.split(' '),
    messageGroup: q.get('messageGroup'), liteTopic: q.get('liteTopic'), properties: n ? new Map([['n', n]]) : undefined,
    deliveryTimestamp: due ? new Date(Number(due)) : undefined, priority: priority ? Number(priority) : undefined,
  }, transaction ? need(transactions.set(transaction, producer.beginTransaction()), transaction) : undefined);
  return { messageId: receipt.messageId, recallHandle: receipt.recallHandle };
}

function subscribe(consumer: LitePushConsumerImpl, q: Request): Promise<void> {
  const liteTopic = need(q, 'liteTopic'), from = q.get('from'), at = Number(q.get('at') ?? 0);
  const options = new Map([
    ['last', OffsetOption.LAST_OFFSET], ['min', OffsetOption.MIN_OFFSET], ['max', OffsetOption.MAX_OFFSET],
    ['offset', OffsetOption.ofOffset(at)], ['tail', OffsetOption.ofTailN(at)], ['timestamp', OffsetOption.ofTimestamp(at)],
  ]);
  return from ? consumer.subscribeLite(liteTopic, need(options, from)) : consumer.subscribeLite(liteTopic);
}

async function perform(q: Request): Promise<Fields> {
  const name = need(q, 'client'), op = need(q, 'op'), invisible = 1000 * Number(q.get('seconds'));
  switch (op) {
    case 'producer': case 'simple': case 'push': case 'lite-push':
      await create(name, q).startup();
      break;
    case 'send':
      return send(need(producers, name), q);
    case 'recall':
      return { messageId: (await need(producers, name).recallMessage(need(q, 'topic'), need(q, 'recallHandle'))).messageId };
    case 'commit': case 'rollback':
      await need(transactions, need(q, 'transaction'))[op]();
      break;
    case 'receive':
      for (const m of await need(simples, name).receive(Number(q.get('max')), invisible)) {
        const ref = randomUUID();
        received.set(ref, m);
        report(name, ref, m);
      }
      break;
    case 'ack':
      await need(simples, name).ack(need(received, need(q, 'ref')));
      break;
    case 'change':
      await need(simples, name).changeInvisibleDuration(need(received, need(q, 'ref')), invisible);
      break;
    case 'subscribe':
      await subscribe(need(lites, name), q);
      break;
    case 'unsubscribe':
      await need(lites, name).unsubscribeLite(need(q, 'liteTopic'));
      break;
    case 'verdict':
      need(verdicts, need(q, 'ref'))(q.get('ok') === 'true');
      break;
    case 'close':
      await (producers.get(name) ?? simples.get(name) ?? lites.get(name) ?? need(pushes, name)).shutdown();
      break;
    default:
      throw new Error(`unknown operation ${op}`);
  }
  return {};
}

createInterface({ input: process.stdin }).on('line', (line) => {
  const q = new Map(new URLSearchParams(line)), id = need(q, 'id');
  perform(q).then(
    (fields) => { write({ id, ...fields }); },
    (error: unknown) => { write({ id, error: String(error) }); },
  );
}).on('close', () => process.exit(0));
