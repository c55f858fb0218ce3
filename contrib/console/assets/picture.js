// The live picture: producers, name servers, broker groups and consumers, and the traffic between them.

import {cached, call} from './api.js';
import {action, badge, colors, count, el, link, patch, queueName, shortName, warning} from './dom.js';

/** @import {Schemas} from './api.js' */
/** @import {State} from './console.js' */

/** How many of each kind are drawn. The rest is counted. */
const most = {producers: 4, groups: 4, members: 12, otherMembers: 3, queues: 16};
/** Consumers commit their offsets every 5 s by default. */
const stalledAfterMs = 12000;

/** @param {number} ms */
const duration = ms => (ms < 1 ? '<1 ms' : ms < 1000 ? `${count(ms)} ms` : `${(ms / 1000).toFixed(ms < 10000 && ms % 1000 ? 1 : 0)} s`);
/** @param {number} fraction */
const percent = fraction => `${count(fraction * 100)}%`;
/** @type {(label: string, value: number, max: number, kind?: string) => Element} */
const bar = (label, value, max, kind) => el('progress', {class: kind, value, max, 'aria-label': label});
/** @type {(s: State, time: string) => number} */
const msUntil = (s, time) => Date.parse(time) - Date.parse(s.now.time);
/** @type {(n: number, noun: string) => Element | false} */
const more = (n, noun) => n > 0 && el('span', {class: 'muted'}, `and ${count(n)} more ${noun}${n === 1 ? '' : 's'}`);

/**
 * Returns the n items that weigh most, in their order.
 * @template T
 * @param {T[]} items
 * @param {number} n
 * @param {(item: T) => number} weight
 */
function heaviest(items, n, weight) {
  const kept = new Set(items.toSorted((a, b) => weight(b) - weight(a)).slice(0, n));
  return items.filter(item => kept.has(item));
}

/**
 * A button that selects a value, or clears it if it is selected.
 * @type {(s: State, name: string, value: string, label: string) => Element}
 */
const choice = (s, name, value, label) =>
  el('button', {class: 'choice', 'data-choose': name, value, 'aria-pressed': String(s.inputs[name] === value)}, label);

/** @param {Schemas['Producer']} p */
const producerKey = p => `${p.name} ${p.group}`;

/**
 * A generated instance name, which has a #, or an address says little without the group.
 * @param {Schemas['Producer']} p
 */
const producerName = p => (/@[^#]*$/.test(p.name) ? shortName(p.name) : `${p.group} (${shortName(p.name)})`);

/** @type {(s: State, p: Schemas['Producer']) => Element} */
function producerCard(s, p) {
  return el('div', {class: 'node', 'data-key': `producer ${shortName(p.name)}`},
    el('div', {class: 'row'}, choice(s, 'producer', producerKey(p), producerName(p)),
      el('span', {class: 'muted'}, `${count(p.rate)}/s`)),
    p.brokers.map(b => el('div', {class: 'share', 'data-to': b.name, 'data-rate': b.rate.toFixed(1), 'data-line': isCut(s, b.name, p.name) ? 'cut' : b.avoidedUntil ?? masterOf(s, b.name)?.writesDisabled ? 'warn' : 'c0'},
      el('span', {}, b.name),
      b.avoidedUntil ? badge(`avoided ${count(Math.max(1, msUntil(s, b.avoidedUntil) / 1000))} s`, 'warn')
        : masterOf(s, b.name)?.writesDisabled ? badge('writes disabled', 'warn') : bar(`share of ${b.name}`, b.share, 1),
      el('b', {class: 'number'}, percent(b.share)))));
}

/** @type {(s: State, f: Schemas['FaultTolerance'], b: Schemas['ProducerBroker']) => string[]} */
function faultRow(s, f, b) {
  const i = b.isolation, left = i ? msUntil(s, i.until) : 0;
  const state = b.avoidedUntil ? `avoided for another ${duration(left)}`
    : left > 0 ? `isolated, but used: at most ${percent(f.maxIsolated)} of the brokers, or one, are avoided` : b.unreachable ? 'unreachable' : 'used';
  const cause = i && (i.failed ? 'a send failed' : `a send took ${duration(i.latencyMs)}, and the limit is ${duration(i.thresholdMs)}`);
  const rule = i ? `avoid for ${duration(Date.parse(i.until) - Date.parse(i.since))}, because ${cause ?? ''}` : 'none yet';
  return [b.name, b.latencyMs === undefined ? '' : duration(b.latencyMs), state, rule];
}

/** @type {(s: State, p: Schemas['Producer']) => Element} */
function faultTable(s, p) {
  const f = p.faultTolerance, title = el('b', {}, `Fault table of ${producerName(p)}`);
  if (!f?.enabled) {
    return el('div', {class: 'card faults'}, title, el('p', {class: 'muted'}, f
      ? 'Latency fault tolerance is off. The producer takes the queues in turn, and only a retry avoids the broker that has just failed.'
      : 'A fault table is in the producer\'s own memory. The console sees it only for producers that the cluster has started.'));
  }
  const applied = new Set(p.brokers.filter(b => b.isolation && msUntil(s, b.isolation.until) > 0).map(b => b.isolation?.thresholdMs));
  return el('div', {class: 'card faults'}, title,
    el('table', {}, el('thead', {}, el('tr', {}, ['Broker', 'Last send', 'State', 'Last rule that applied'].map(head => el('th', {}, head)))),
      el('tbody', {}, p.brokers.map(b => el('tr', {}, faultRow(s, f, b).map(cell => el('td', {}, cell)))))),
    el('div', {class: 'row'}, el('span', {class: 'muted'}, 'Rules'), f.rules.filter(r => r.avoidMs > 0).map(r =>
      badge(`a send of ${duration(r.thresholdMs)} or more: avoid for ${duration(r.avoidMs)}`, applied.has(r.thresholdMs) ? 'warn' : '')),
    el('span', {class: 'muted'}, `A failed send counts as one that took ${duration(f.failureMs)}.`)));
}

/** @type {(s: State, name: string, path: string, state: string) => import('./dom.js').Child} */
function controls(s, name, path, state) {
  /** @type {(label: string, done: string, key: string, question?: string | false) => Element | false} */
  const button = (label, done, key, question) => action(s, label, `${path}/${label.toLowerCase()}`, {done: `${name} was ${done}.`, key, question});
  if (state === 'stopped') return button('Restart', 'restarted', 'kill');
  return [button('Kill', 'killed', 'kill', !s.now.lessons && `Kill ${name}? It stops at once, as in a crash.`),
    state === 'paused' ? button('Resume', 'resumed', 'pause') : button('Pause', 'paused', 'pause')];
}

/** @type {(s: State, n: Schemas['NameServer'], index: number) => Element} */
function nameServerCard(s, n, index) {
  /** @param {string} group */
  const route = group => {
    const members = n.routes.filter(r => r.group === group), master = members.find(r => r.id === 0);
    if (!master) return badge(`${group}: ${members.length ? 'no master' : 'no route'}`, 'bad');
    const left = n.expireMs - master.ageMs, overdue = left < n.expireMs / 2; // heartbeats come more often than that
    return badge(`${group}${!overdue ? '' : left > 0 ? `: expires in ${duration(left)}` : ': expires at the next scan'}`, overdue ? 'warn' : '');
  };
  return el('div', {class: `node ${n.state}`, 'data-key': n.name, title: n.addr},
    el('div', {class: 'row'}, el('b', {}, n.name), n.state !== 'running' && badge(n.state, 'bad'), el('span', {class: 'grow'}),
      el('span', {class: 'row', 'data-key': 'controls'}, controls(s, n.name, `nameservers/${index}`, n.state))),
    n.state !== 'stopped' && el('div', {class: 'row'}, [...new Set(s.now.brokers.map(b => b.group))].map(route)));
}

/** @param {Schemas['Broker']} b */
export const roleOf = b => (b.replaced ? 'former master' : b.role);

/** @type {(s: State, group: string) => Schemas['Broker'] | undefined} */
const masterOf = (s, group) => s.now.brokers.find(b => b.group === group && b.role === 'master' && !b.replaced);

/**
 * Reports whether the link from a broker group's master to a client is cut.
 * @type {(s: State, group: string, clientId: string) => boolean}
 */
const isCut = (s, group, clientId) => masterOf(s, group)?.cutFrom?.some(other => other === '*' || other === clientId) ?? false;

/** @type {(s: State, b: Schemas['Broker']) => Element} */
function brokerRow(s, b) {
  const name = `${b.group}/${b.id}`, path = `brokers/${encodeURIComponent(b.group)}/${b.id}`, r = b.replication, master = masterOf(s, b.group);
  /** @type {(from: Schemas['Broker'], to: Schemas['Broker']) => boolean} */
  const cuts = (from, to) => from.cutFrom?.some(other => other === `${to.group}/${to.id}` || other === '*' && !to.cutFrom?.includes('*')) ?? false;
  const apart = b.role === 'slave' && master !== undefined && (cuts(b, master) || cuts(master, b));
  let detail = '';
  if (b.role === 'master') detail = !b.writable && !b.writesDisabled && !b.replaced ? 'accepts no sends' : b.epoch > 0 ? `epoch ${b.epoch}` : '';
  else if (r) detail = `${apart ? 'cut off from its master' : r.inSync ? 'in sync' : r.connected ? 'catching up' : 'disconnected'} · lag ${count(r.lagMessages)}${r.lagMs >= 1000 ? ` (${count(r.lagMs / 1000)} s)` : ''}`;
  else if (b.role) detail = 'no master';
  const others = (b.cutFrom ?? []).filter(other => !apart || other !== `${master.group}/${master.id}`).map(other => (other === '*' ? 'every other node' : shortName(other)));
  const delay = b.delayMs ? {body: {duration: '0s'}, done: `${name} is no longer slowed down.`} : {body: {duration: '800ms'}, done: `${name} was slowed down by 800 ms per send.`};
  return el('div', {class: `row replica ${b.state}`, 'data-key': name, title: [b.addr, b.problem].filter(Boolean).join('\n')},
    el('b', {}, name), b.role && badge(roleOf(b) ?? '', b.replaced ? 'warn' : b.role), b.state !== 'running' && badge(b.state, 'bad'), b.delayMs > 0 && badge(`+${count(b.delayMs)} ms`, 'warn'),
    b.writesDisabled && badge('writes disabled', 'warn'),
    el('span', {class: r && (apart || r.lagMs >= 1000 || !r.inSync) ? 'behind' : 'muted'}, detail), el('span', {class: 'grow'}),
    el('span', {class: 'row', 'data-key': 'controls'}, (b.delayMs > 0 || b.role === 'master') && action(s, b.delayMs ? 'Speed up' : 'Slow down', `${path}/delay`, {...delay, key: 'delay'}),
      controls(s, name, path, b.state)),
    others.length > 0 && el('span', {class: 'cut-off'}, `✕ cut off from ${others.join(', ')}`));
}

/** @type {Map<string, string | undefined>} each broker group's setting brokerRole */
const roles = new Map();

/**
 * Reports whether a master waits for its slaves. The page does not wait for the setting.
 * @type {(s: State, group: string) => Element | undefined}
 */
function replicationMode(s, group) {
  const master = masterOf(s, group);
  if (master?.state === 'running') {
    /** @type {Promise<Schemas['BrokerSettings']>} */ (cached(`brokers/${encodeURIComponent(group)}/${master.id}/settings`))
      .then(({settings}) => roles.set(group, settings.brokerRole), () => undefined);
  }
  const mode = {SYNC_MASTER: ['synchronous', 'waits for a slave'], ASYNC_MASTER: ['asynchronous', 'waits for no slave']}[roles.get(group) ?? ''];
  return mode && el('span', {class: 'badge', title: `The master ${mode[1] ?? ''} before it acknowledges a send.`}, mode[0], ' replication');
}

/** @param {Schemas['Lease']} lease */
function leaseRow(lease) {
  const running = lease.leftMs < lease.lengthMs * 0.7; // renewals come more often than that
  const text = lease.electing ? 'electing a master' : running ? `lease runs out in ${duration(lease.leftMs)}` : 'lease';
  return el('span', {class: 'row lease'}, el('span', {class: lease.electing || running ? 'behind' : 'muted'}, text),
    bar(`lease of ${lease.group}`, lease.electing ? 0 : lease.leftMs, lease.lengthMs, running ? 'warn' : ''));
}

/** @param {Schemas['Group']} g */
const ownQueues = g => g.queues.filter(q => !q.topic.startsWith('%RETRY%'));

/** @type {(queues: Schemas['GroupQueue'][], name: (q: Schemas['GroupQueue']) => string, kind: (q: Schemas['GroupQueue']) => string) => import('./dom.js').Child} */
const chips = (queues, name, kind) => [
  queues.slice(0, most.queues).map(q => el('span', {class: `queue ${kind(q)}`, title: `${q.topic} ${queueName(q)}: ${q.owners.join(', ') || 'no owner'}, lag ${count(q.lag)}`},
    name(q), q.lag > 0 && [' · lag ', el('b', {}, count(q.lag))])),
  more(queues.length - most.queues, 'queue'),
];

/**
 * Reports whether a group reads with POP. Its members then share the queues, and own none.
 * @type {(s: State, g: Schemas['Group']) => boolean}
 */
const pops = (s, g) => g.members.length > 0 && ownQueues(g).every(q => q.owners.length === 0) && s.now.groups.some(other => other.name === g.name && other.acked);

/** @type {Map<string, (string | undefined)[]>} each group's client IDs, at the index of their colour */
const palettes = new Map();

/**
 * A member keeps its colour while others join and leave, so a queue changes colour only when it moves.
 * @type {(g: Schemas['Group'], clientId: string | undefined) => string}
 */
function colorOf(g, clientId) {
  const present = new Set(g.members.map(m => m.clientId));
  if (clientId === undefined || !present.has(clientId)) return 'none';
  const palette = (palettes.get(g.name) ?? []).map(id => (id !== undefined && present.delete(id) ? id : undefined));
  for (const id of present) palette[palette.includes(undefined) ? palette.indexOf(undefined) : palette.length] = id;
  palettes.set(g.name, palette);
  return `c${palette.indexOf(clientId) % colors}`;
}

/** @type {(s: State, name: string, members: Schemas['Broker'][], reader: Schemas['Group'] | undefined) => Element} */
function brokerGroupCard(s, name, members, reader) {
  const lease = s.now.leases.find(l => l.group === name), queues = reader ? ownQueues(reader).filter(q => q.broker === name) : [];
  const serves = members.some(b => b.role === 'master' && (b.writable || b.writesDisabled) && b.state === 'running'), shared = reader && pops(s, reader);
  return el('div', {class: `node ${serves ? '' : 'stopped'}`, 'data-broker': name},
    el('div', {class: 'row'}, el('b', {}, name), el('span', {class: 'muted'}, `${count(s.history.latest('sent', name))}/s`), members.length > 1 && replicationMode(s, name),
      el('span', {class: 'grow'}), lease && leaseRow(lease)),
    members.map(b => brokerRow(s, b)),
    reader && queues.length > 0 && el('div', {class: 'row'}, el('span', {class: 'muted'}, `queues of ${reader.name}`),
      chips(queues, q => `${q.topic} ${q.queue < 0 ? 'lite' : q.queue}`, q => (shared ? '' : colorOf(reader, q.owners[0])))));
}

/** @type {Map<string, {offsets: string, since: number, seen: number}>} by group and member */
const progress = new Map();

/**
 * Returns for how long a member has had lag and has committed nothing, in ms.
 * @type {(s: State, key: string, held: Schemas['GroupQueue'][]) => number}
 */
function stalledFor(s, key, held) {
  const now = Date.parse(s.now.time), offsets = JSON.stringify(held.map(q => [q.topic, queueName(q), q.committed]));
  for (const [other, {seen}] of progress) if (now - seen > 10000) progress.delete(other);
  const old = progress.get(key), since = old?.offsets === offsets && held.some(q => q.lag > 0) ? old.since : now;
  progress.set(key, {offsets, since, seen: now});
  return now - since;
}

/**
 * Shows the queues of each member of a consumer group, with their lag.
 * @param {State} s
 * @param {Schemas['Group']} g
 * @param {number} limit of the members
 * @param {string[]} hanging the members whose handler is known to hang
 */
export function ownership(s, g, limit = Infinity, hanging = []) {
  const queues = ownQueues(g), topics = new Set(queues.map(q => q.topic)), path = `groups/${encodeURIComponent(g.name)}`;
  const perBroker = Map.groupBy(queues, q => q.broker), shared = pops(s, g);
  /** @type {(name: string, kind: string, held: Schemas['GroupQueue'][]) => Element} */
  const row = (name, kind, held) => {
    const stalled = kind === 'none' || g.broadcasting ? 0 : stalledFor(s, `${g.name} ${name}`, held);
    const trouble = hanging.includes(name) ? 'handler hangs' : stalled > stalledAfterMs && `no progress for ${duration(stalled)}`;
    // A member's part of the group's rate is estimated from its number of queues.
    const lines = [...Map.groupBy(shared ? queues : held, q => q.broker)].map(([broker, at]) => {
      const part = trouble ? 0 : shared ? 1 / Math.max(1, g.members.length - hanging.length) : at.length / (perBroker.get(broker)?.length ?? 1);
      return [broker, s.history.latest('read', `${g.name} ${broker}`) * part, isCut(s, broker, name) ? 'cut' : trouble ? 'warn' : kind];
    });
    return el('div', {class: 'owner', 'data-from': kind !== 'none' && JSON.stringify(lines)},
      el('span', {class: `legend ${kind}`, title: name}, shortName(name)),
      el('div', {class: 'row'}, trouble && badge(trouble, 'warn'), held.length === 0 && el('span', {class: 'muted'}, shared ? 'pops from any queue' : 'no queue'),
        chips(held, q => (topics.size > 1 ? `${q.topic} ` : '') + queueName(q), () => kind)));
  };
  const unowned = queues.filter(q => q.owners.length === 0);
  return el('div', {class: 'node', 'data-key': g.name},
    el('div', {class: 'row'}, limit < Infinity && choice(s, 'group', g.name, g.name), link('groups', g.name, limit < Infinity ? 'details' : g.name),
      topics.size === 1 && el('span', {class: 'muted'}, 'reads ', [...topics]),
      g.broadcasting && badge('broadcasting'), g.orderly && badge('orderly'), el('span', {class: 'grow'}),
      s.now.demo && el('span', {class: 'row', 'data-key': 'controls'}, action(s, 'Add consumer', `${path}/add-consumer`, {done: `Added a consumer to ${g.name}.`}),
        action(s, 'Remove consumer', `${path}/remove-consumer`, {done: `Removed a consumer from ${g.name}.`}))),
    warning(g.conflict), warning(g.lagUnknown ? `The lag is unknown: ${g.lagUnknown}.` : g.warning),
    g.members.slice(0, limit).map(m => row(m.clientId, colorOf(g, m.clientId), queues.filter(q => q.owners.includes(m.clientId)))),
    more(g.members.length - limit, 'member'),
    !shared && unowned.length > 0 && row('no owner', 'none', unowned));
}

/**
 * Explains why lag can grow on a healthy broker.
 * @param {Schemas['Producer']} p
 */
function diversion(p) {
  const avoided = p.brokers.filter(b => b.avoidedUntil).map(b => b.name), used = p.brokers.filter(b => !b.avoidedUntil && b.rate > 0).map(b => b.name);
  return avoided.length > 0 && used.length > 0 && el('p', {class: 'diversion behind'},
    `${producerName(p)} avoids ${avoided.join(', ')} and sends that share to ${used.join(', ')}. Lag grows there if the consumers of those queues cannot handle the extra messages.`);
}

/**
 * Returns the picture. drawTraffic adds its lines once it is in the document.
 * @param {State} s
 * @param {string[]} [hanging] the consumers whose handler is known to hang
 */
export async function picture(s, hanging) {
  // The order of magnitude decides, so that the selection does not change with every sample.
  /** @param {number} n */
  const magnitude = n => Math.ceil(Math.log10(1 + n));
  const producers = heaviest(s.now.producers, most.producers, p => (producerKey(p) === s.inputs.producer ? Infinity : magnitude(p.rate)));
  const summaries = heaviest(s.now.groups, most.groups, g => (g.name === s.inputs.group ? Infinity : magnitude(s.history.latest('fetched', g.name) + g.lag)));
  const results = await Promise.allSettled(summaries.map(g => /** @type {Promise<Schemas['Group']>} */ (call(`groups/${encodeURIComponent(g.name)}`))));
  const groups = results.flatMap(result => (result.status === 'fulfilled' ? [result.value] : []));
  const reader = groups.find(g => g.name === s.inputs.group) ?? groups[0], selected = producers.find(p => producerKey(p) === s.inputs.producer);
  /** @type {(title: string, ...children: import('./dom.js').Child[]) => Element} */
  const column = (title, ...children) => el('section', {'aria-label': title}, el('h2', {}, title), children);
  return [
    el('div', {class: 'picture'},
      el('div', {},
        column('Producers', producers.map(p => producerCard(s, p)), more(s.now.producers.length - producers.length, 'producer'),
          el('span', {class: 'muted'}, producers.length === 0 ? 'None is connected.' : !selected && 'Select one for its fault table.')),
        column('Name servers', s.now.nameServers.map((n, i) => nameServerCard(s, n, i)))),
      column('Broker groups', [...Map.groupBy(s.now.brokers, b => b.group)].map(([name, members]) => brokerGroupCard(s, name, members, reader)), producers.map(diversion)),
      column('Consumers', groups.map(g => ownership(s, g, g === reader ? most.members : most.otherMembers, hanging)), s.now.groups.length === 0 && el('span', {class: 'muted'}, 'No consumer group yet.'),
        s.now.groups.length > groups.length && el('a', {href: '#groups'}, `All ${count(s.now.groups.length)} groups`)),
      el('svg', {class: 'traffic', 'aria-hidden': 'true', 'data-drawn': true})),
    el('div', {}, selected && faultTable(s, selected)),
  ];
}

/** Connects the elements of the picture. A line's width grows with its rate. */
export function drawTraffic() {
  const svg = document.querySelector('.picture .traffic');
  if (!svg) return;
  const origin = svg.getBoundingClientRect();
  /** @type {(e: Element, side: 'left' | 'right') => [number, number]} */
  const anchor = (e, side) => {
    const box = e.getBoundingClientRect(), card = (e.closest('.node') ?? e).getBoundingClientRect();
    return [card[side] - origin.left, box.top + box.height / 2 - origin.top];
  };
  /** @type {(from: Element | undefined, to: Element | undefined, rate: number, kind: string) => Element[]} */
  const line = (from, to, rate, kind) => {
    if (!from || !to) return [];
    const [x1, y1] = anchor(from, 'right'), [x2, y2] = anchor(to, 'left'), middle = (x1 + x2) / 2;
    const cross = kind === 'cut' ? [el('text', {x: middle, y: (y1 + y2) / 2}, '✕')] : [];
    if (kind === 'cut') rate = 0;
    return [el('path', {
      class: `${kind} ${rate > 0 ? 'flowing' : 'idle'}`, 'stroke-width': Math.min(9, 1 + Math.log2(1 + rate)).toFixed(1),
      d: `M${x1} ${y1}L${x1 + 2} ${y1}C${middle} ${y1} ${middle} ${y2} ${x2} ${y2}`,
    }), ...cross];
  };
  /** @param {string} name */
  const all = name => [...document.querySelectorAll(`.picture [${name}]`)].map(e => ({e, value: e.getAttribute(name) ?? ''}));
  const brokers = new Map(all('data-broker').map(({e, value}) => [value, e]));
  patch(svg, [
    ...all('data-to').flatMap(({e, value}) => line(e, brokers.get(value), Number(e.getAttribute('data-rate')), e.getAttribute('data-line') ?? '')),
    ...all('data-from').flatMap(({e, value}) => {
      /** @type {unknown} */
      const rates = JSON.parse(value);
      return /** @type {[string, number, string][]} */ (rates).flatMap(([broker, rate, kind]) => line(brokers.get(broker), e, rate, kind));
    }),
  ]);
}
