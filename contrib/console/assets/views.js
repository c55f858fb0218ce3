// The pages. Each gets the console's state and the name after the slash in its address,
// and returns its elements.

import {chart, clock, colors, count, el, moment, table} from './dom.js';

const escape = encodeURIComponent;
const link = (page, name, text = name) => el('a', {href: `#${page}/${escape(name)}`}, text);
const badge = (text, kind) => el('span', {class: `badge ${kind ?? ''}`}, text);
const heading = text => el('h2', {}, text);
const warning = text => text && el('p', {class: 'banner bad'}, text);
const known = (group, n) => (group.lagUnknown ? null : n);
const queueName = q => `${q.broker}:${q.queue}`;

// action is a button that posts body to an API path, if the console allows changes.
const action = (s, label, path, body) =>
  s.now.allowChanges && el('button', {'data-post': path, 'data-body': body && JSON.stringify(body)}, label);

// series returns the chart lines of one field. With perSecond the field is a counter.
// An unknown lag has the value null.
function series(s, list, field, perSecond, keep = () => true) {
  const lines = new Map(s.now[list].filter(keep).map(item => [item.name, {name: item.name, points: []}]));
  for (const sample of s.history) {
    const time = Date.parse(sample.time);
    for (const item of sample[list]) {
      const line = lines.get(item.name);
      if (!line) continue;
      if (!perSecond) line.points.push([time, field === 'lag' && item.lagUnknown ? null : item[field]]);
      // A counter that fell has restarted with its broker.
      else if (line.last && item[field] >= line.last[1] && time > line.last[0]) line.points.push([time, (item[field] - line.last[1]) * 1000 / (time - line.last[0])]);
      line.last = [time, item[field]];
    }
  }
  return [...lines.values()];
}

const latest = lines => new Map(lines.map(line => [line.name, line.points.at(-1)?.[1] ?? 0]));

function controls(s, path, state) {
  if (state === 'stopped') return action(s, 'Restart', `${path}/restart`);
  return [action(s, 'Kill', `${path}/kill`), state === 'paused' ? action(s, 'Resume', `${path}/resume`) : action(s, 'Pause', `${path}/pause`)];
}

function brokerCard(s, b) {
  const path = `brokers/${escape(b.group)}/${b.id}`, r = b.replication;
  let detail = '';
  if (b.role === 'master') detail = b.writable ? `epoch ${b.epoch} · ${count(b.in)} in` : 'accepts no sends';
  else if (r) detail = `${r.inSync ? 'in sync' : r.connected ? 'catching up' : 'disconnected'} · lag ${count(r.lagMessages)}${r.lagMs >= 1000 ? ` (${count(r.lagMs / 1000)} s)` : ''}`;
  else if (b.role) detail = 'no master';
  return el('div', {class: `node ${b.state} ${b.role ?? ''}`, 'data-key': `${b.group}/${b.id}`, title: [b.addr, b.problem].filter(Boolean).join('\n')},
    el('div', {class: 'row'}, el('b', {}, `${b.group}/${b.id}`), b.role && badge(b.role, b.role), b.state !== 'running' && badge(b.state, 'bad'),
      b.delayMs > 0 && badge(`+${count(b.delayMs)} ms`, 'warn')),
    el('div', {class: 'muted'}, detail || b.addr),
    el('div', {class: 'row'}, controls(s, path, b.state),
      (b.delayMs > 0 || b.role === 'master') && action(s, b.delayMs ? 'Speed up' : 'Slow down', `${path}/delay`, {duration: b.delayMs ? '0s' : '800ms'})));
}

function topology(s) {
  const servers = s.now.nameServers.map((n, i) => el('div', {class: `node ${n.state}`, 'data-key': n.name},
    el('div', {class: 'row'}, el('b', {}, n.name), n.state !== 'running' && badge(n.state, 'bad')),
    el('div', {class: 'muted', title: n.addr}, `name server · ${n.brokers} brokers`),
    el('div', {class: 'row'}, controls(s, `nameservers/${i}`, n.state))));
  const groups = [...Map.groupBy(s.now.brokers, b => b.group).values()].map(members => el('div', {class: 'nodes'}, members.map(b => brokerCard(s, b))));
  return el('div', {class: 'topology'}, el('div', {class: 'servers'}, servers), el('div', {class: 'brokers'}, groups));
}

// ownership shows the queues of each member, with their lag.
function ownership(s, g) {
  const queues = g.queues.filter(q => !q.topic.startsWith('%RETRY%'));
  const oneTopic = new Set(queues.map(q => q.topic)).size === 1;
  const row = (name, kind, held) => el('div', {class: 'owner'}, el('span', {class: `legend ${kind}`}, name),
    el('div', {class: 'row'}, held.length === 0 ? el('span', {class: 'muted'}, 'no queue') : held.slice(0, 64).map(q =>
      el('span', {class: `queue ${kind}`, title: `${q.topic}, lag ${count(q.lag)}`}, oneTopic ? '' : `${q.topic} `, queueName(q), ' · lag ', el('b', {}, count(q.lag)))),
    held.length > 64 && `and ${count(held.length - 64)} more`));
  const unowned = queues.filter(q => q.owners.length === 0), path = `groups/${escape(g.name)}`;
  return el('div', {class: 'card', 'data-key': g.name},
    el('div', {class: 'row'}, el('b', {}, link('groups', g.name)), oneTopic && el('span', {class: 'muted'}, 'reads ', queues[0].topic),
      g.broadcasting && badge('broadcasting'), g.orderly && badge('orderly'), el('span', {class: 'grow'}),
      s.now.demo && [action(s, 'Add consumer', `${path}/add-consumer`), action(s, 'Remove consumer', `${path}/remove-consumer`)]),
    warning(g.conflict), warning(g.lagUnknown ? `The lag is unknown: ${g.lagUnknown}.` : g.warning),
    g.members.map((m, i) => row(m.clientId, `c${i % colors}`, queues.filter(q => q.owners.includes(m.clientId)))),
    unowned.length > 0 && row('no owner', 'none', unowned));
}

function eventTable(events) {
  return table(['Time', 'Node', 'Event', 'Details'], events.toReversed().map(e => [
    clock(e.time), e.node, el('b', {}, e.type),
    el('span', {class: 'text'}, Object.entries(e.fields).map(([name, value]) => [el('span', {class: 'muted'}, `${name} `), `${value}  `])),
  ]), 'No events.');
}

function messageTable(list, empty, extraHeads = [], extra = () => []) {
  const body = m => m.body ?? (m.bodyBase64 ? `base64: ${m.bodyBase64}` : '');
  const facts = m => [['ID', m.id], ['Offset ID', m.offsetId], ['Topic', m.topic], ['Sharding key', m.shardingKey], ['Retries', m.retries],
    ['Size', `${count(m.bodySize)} bytes${m.truncated ? ', shown in part' : ''}`], ...Object.entries(m.properties ?? {})].filter(([, value]) => value);
  return [warning(list.warning), table(['Stored', 'Queue', 'Tag', 'Keys', 'Body', ...extraHeads], list.messages.map(m => [
    moment(m.storeTime), m.due ? `${m.topic} ${queueName(m.location)}` : `${queueName(m.location)} #${m.offset}`,
    el('span', {class: 'text'}, m.tag), el('span', {class: 'text'}, m.keys?.join(' ')),
    el('details', {'data-key': m.offsetId}, el('summary', {class: 'text'}, body(m).slice(0, 60) || '(empty)'), el('pre', {class: 'text'}, body(m)),
      el('dl', {}, facts(m).map(([name, value]) => [el('dt', {class: 'text'}, name), el('dd', {class: 'text'}, value)]))),
    ...extra(m),
  ]), empty)];
}

function groupCharts(s, keep) {
  return [chart('Delivered per second', series(s, 'groups', 'out', true, keep)), chart('Lag in messages', series(s, 'groups', 'lag', false, keep))];
}

export const pages = {
  async overview(s) {
    const shown = s.now.groups.slice(0, 6);
    const groups = await Promise.allSettled(shown.map(g => s.get(`groups/${escape(g.name)}`)));
    return [
      s.now.demo && el('p', {class: 'muted'}, 'Try it: add a consumer to shipping, slow down a master, or kill one. A failover takes about 6 seconds.'),
      topology(s),
      el('div', {class: 'charts'}, chart('Stored per second', series(s, 'topics', 'in', true, t => !t.system)), groupCharts(s)),
      heading('Queue owners and lag'),
      shown.length === 0 && el('p', {class: 'muted'}, 'No consumer group yet.'),
      el('div', {class: 'groups'}, groups.filter(g => g.value).map(g => ownership(s, g.value))),
      s.now.groups.length > shown.length && el('p', {}, el('a', {href: '#groups'}, `All ${s.now.groups.length} groups`)),
      heading('Latest events'),
      eventTable(s.events.filter(e => e.type !== 'RouteChanged').slice(-6)),
    ];
  },

  async topics(s, name) {
    if (!name) {
      const rates = latest(series(s, 'topics', 'in', true));
      const list = system => table(['Topic', 'Stored per second', 'Stored since start'],
        s.now.topics.filter(t => t.system === system).map(t => [link('topics', t.name), rates.get(t.name), t.in]), 'No topics.');
      return [heading('Topics'), list(false), heading('System topics'), list(true)];
    }
    const topic = await s.get(`topics/${escape(name)}`);
    return [
      heading(name), el('p', {}, link('messages', name, 'Browse its messages')), warning(topic.warning),
      el('div', {class: 'charts'}, chart('Stored per second', series(s, 'topics', 'in', true, t => t.name === name))),
      table(['Queue', 'First offset', 'Next offset', 'Last stored'], topic.queues.map(q => [queueName(q), q.minOffset, q.maxOffset, moment(q.lastStoreTime)]), 'No queues.'),
    ];
  },

  async groups(s, name) {
    if (!name) {
      const rates = latest(series(s, 'groups', 'out', true));
      return [heading('Consumer groups'), table(['Group', 'Delivered per second', 'Lag', 'In flight', 'Retries', 'Dead letters'],
        s.now.groups.map(g => [link('groups', g.name), rates.get(g.name), known(g, g.lag), known(g, g.inFlight), g.retries, g.deadLetters]), 'No consumer group yet.')];
    }
    const path = `groups/${escape(name)}`;
    const [g, dead] = await Promise.all([s.get(path), s.get(`${path}/dead-letters`).catch(e => ({messages: [], warning: e.message}))]);
    return [
      heading(name), ownership(s, g), el('div', {class: 'charts'}, groupCharts(s, other => other.name === name)),
      table(['Topic', 'Queue', 'Owner', 'Committed', 'Next offset', 'Lag'], g.queues.map(q => [q.topic, queueName(q), q.owners.join(', '), q.committed, q.maxOffset, q.lag]), 'No queues.'),
      heading('Dead letters'),
      messageTable(dead, 'None.', ['Last error', ''], m => [el('span', {class: 'text'}, m.lastError), action(s, 'Resend', `dead-letters/${m.offsetId}/resend`)]),
    ];
  },

  async messages(s) {
    return s.found ? messageTable(s.found, 'No message matches.') : el('p', {class: 'muted'}, 'A topic alone shows its newest 50 messages.');
  },

  async scheduled(s) {
    return [heading('Scheduled messages, due first'), messageTable(await s.get('scheduled'), 'Nothing is scheduled.', ['Due', 'Retry for'], m => [moment(m.due), m.retryGroup])];
  },

  async events(s) {
    return [heading('Events'), eventTable(s.events)];
  },
};
