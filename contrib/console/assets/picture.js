// The live picture: producers, name servers, controllers, broker groups and consumers, and the traffic between them.

import {cached, call} from './api.js';
import {action, badge, colors, count, el, link, patch, queueName, shortName, warning} from './dom.js';
import {tr} from './language.js';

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
/** @param {number} n */
const more = n => n > 0 && el('span', {class: 'muted'}, tr('and {0} more', count(n)));
/** @param {string} state of a server */
export const stateOf = state => ({running: tr('running'), paused: tr('paused'), stopped: tr('stopped')})[state];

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

/**
 * Returns the brokers that a producer avoids in turns, because it may not avoid them all.
 * @type {(s: State, p: Schemas['Producer']) => Schemas['ProducerBroker'][]}
 */
function avoidedInTurns(s, p) {
  const isolated = p.brokers.filter(b => b.isolation && msUntil(s, b.isolation.until) > 0);
  const exceedsLimit = isolated.some(b => !b.avoidedUntil);
  const hasSwapped = isolated.some(b => b.avoidedUntil && b.rate > 0);
  return exceedsLimit && hasSwapped ? isolated : [];
}

/** @type {(s: State, p: Schemas['Producer'], b: Schemas['ProducerBroker']) => Element | undefined} */
function obstacle(s, p, b) {
  if (avoidedInTurns(s, p).includes(b)) return badge(tr('avoided in turns'), 'warn');
  if (b.avoidedUntil) return badge(tr('avoided {0} s', count(Math.max(1, msUntil(s, b.avoidedUntil) / 1000))), 'warn');
  return masterOf(s, b.name)?.writesDisabled ? badge(tr('writes disabled'), 'warn') : undefined;
}

/** @type {(s: State, p: Schemas['Producer'], hasStopped: boolean) => Element} */
function producerCard(s, p, hasStopped) {
  /** @param {Schemas['ProducerBroker']} b */
  const row = b => {
    const mark = obstacle(s, p, b);
    const line = mark ? 'warn' : 'c0';
    return el('div', {class: 'share', 'data-to': b.name, 'data-rate': b.rate.toFixed(1), 'data-line': isCut(s, b.name, p.name) ? 'cut' : line},
      el('span', {}, b.name),
      !hasStopped && [mark ?? bar(tr('share of {0}', b.name), b.share, 1), el('b', {class: 'number'}, percent(b.share))]);
  };
  const showsTotals = p.rate === 0 && p.brokers.some(b => b.share > 0);
  const activity = showsTotals ? tr('idle; shares of all sends') : `${count(p.rate)}/s`;
  return el('div', {class: 'node', 'data-key': `producer ${shortName(p.name)}`},
    el('div', {class: 'row'}, choice(s, 'producer', producerKey(p), producerName(p)),
      el('span', {class: 'muted'}, hasStopped ? tr('has finished sending') : activity)),
    p.brokers.map(row));
}

/** @type {(s: State, f: Schemas['FaultTolerance'], b: Schemas['ProducerBroker']) => string[]} */
function faultRow(s, f, b) {
  const i = b.isolation, left = i ? msUntil(s, i.until) : 0;
  const state = b.avoidedUntil ? tr('avoided for another {0}', duration(left))
    : left > 0 ? tr('isolated, but used: at most {0} of the brokers, or one, are avoided', percent(f.maxIsolated)) : b.unreachable ? tr('unreachable')
      : tr('used');
  const cause = i && (i.failed ? tr('a send failed') : tr('a send took {0}, and the limit is {1}', duration(i.latencyMs), duration(i.thresholdMs)));
  const rule = i ? tr('avoid for {0}, because {1}', duration(Date.parse(i.until) - Date.parse(i.since)), cause ?? '') : tr('none yet');
  return [b.name, b.latencyMs === undefined ? '' : duration(b.latencyMs), state, rule];
}

/** @type {(s: State, p: Schemas['Producer']) => Element} */
function faultTable(s, p) {
  const f = p.faultTolerance, title = el('b', {}, tr('Fault table of {0}', producerName(p)));
  if (!f?.enabled) {
    return el('div', {class: 'card faults'}, title, el('p', {class: 'muted'}, f
      ? tr('Latency fault tolerance is off. The producer takes the queues in turn, and only a retry avoids the broker that has just failed.')
      : tr('A fault table is in the producer\'s own memory. The console sees it only for producers that the cluster has started.')));
  }
  const applied = new Set(p.brokers.filter(b => b.isolation && msUntil(s, b.isolation.until) > 0).map(b => b.isolation?.thresholdMs));
  return el('div', {class: 'card faults'}, title,
    el('table', {}, el('thead', {}, el('tr', {}, [tr('Broker'), tr('Last send'), tr('State'), tr('Last rule that applied')].map(head => el('th', {}, head)))),
      el('tbody', {}, p.brokers.map(b => el('tr', {}, faultRow(s, f, b).map(cell => el('td', {}, cell)))))),
    el('div', {class: 'row'}, el('span', {class: 'muted'}, tr('Rules')), f.rules.filter(r => r.avoidMs > 0).map(r =>
      badge(tr('a send of {0} or more: avoid for {1}', duration(r.thresholdMs), duration(r.avoidMs)), applied.has(r.thresholdMs) ? 'warn' : '')),
    el('span', {class: 'muted'}, tr('A failed send counts as one that took {0}.', duration(f.failureMs)))));
}

/** @type {(s: State, name: string, path: string, state: string) => import('./dom.js').Child} */
function controls(s, name, path, state) {
  /** @type {(verb: string, label: string, done: string, key: string, question?: string | false) => Element | false} */
  const button = (verb, label, done, key, question) => action(s, label, `${path}/${verb}`, {done, key, question});
  if (state === 'stopped') return button('restart', tr('Restart'), tr('{0} was restarted.', name), 'kill');
  return [button('kill', tr('Kill'), tr('{0} was killed.', name), 'kill', !s.now.lessons && tr('Kill {0}? It stops at once, as in a crash.', name)),
    state === 'paused' ? button('resume', tr('Resume'), tr('{0} was resumed.', name), 'pause')
      : button('pause', tr('Pause'), tr('{0} was paused.', name), 'pause')];
}

/** @type {(s: State, n: Schemas['NameServer'], index: number) => Element} */
function nameServerCard(s, n, index) {
  /** @param {string} group */
  const route = group => {
    const members = n.routes.filter(r => r.group === group), master = members.find(r => r.id === 0);
    if (!master) return badge(`${group}: ${members.length ? tr('no master') : tr('no route')}`, 'bad');
    const left = n.expireMs - master.ageMs, overdue = left < n.expireMs / 2; // heartbeats come more often than that
    return overdue ? badge(left > 0 ? tr('{0}: expires in {1}', group, duration(left)) : tr('{0}: expires at the next scan', group), 'warn') : badge(group);
  };
  return el('div', {class: `node ${n.state}`, 'data-key': n.name, title: n.addr},
    el('div', {class: 'row'}, el('b', {}, n.name), n.state !== 'running' && badge(stateOf(n.state) ?? '', 'bad'), el('span', {class: 'grow'}),
      el('span', {class: 'row', 'data-key': 'controls'}, controls(s, n.name, `nameservers/${index}`, n.state))),
    n.state !== 'stopped' && el('div', {class: 'row'}, [...new Set(s.now.brokers.map(b => b.group))].map(route)));
}

/** @param {Schemas['Broker']} b */
export const roleOf = b => (b.replaced ? tr('former master') : b.role && (b.role === 'master' ? tr('master') : tr('slave')));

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
  const isIneligible = b.role === 'slave' && r?.inSync === false && s.now.leases.some(l => l.group === b.group);
  let detail = '';
  if (b.role === 'master') detail = !b.writable && !b.writesDisabled && !b.replaced ? tr('accepts no sends') : b.epoch > 0 ? tr('epoch {0}', b.epoch) : '';
  else if (b.role && !r) detail = tr('no master');
  else if (r) {
    const state = apart ? tr('cut off from its master') : r.inSync ? tr('in sync') : r.connected ? tr('catching up') : tr('disconnected');
    detail = `${state} · ${tr('lag {0}', count(r.lagMessages))}${r.lagMs >= 1000 ? ` (${count(r.lagMs / 1000)} s)` : ''}`;
  }
  const others = (b.cutFrom ?? []).filter(other => !apart || other !== `${master.group}/${master.id}`).map(other =>
    (other === '*' ? tr('every other node') : shortName(other)));
  const delay = b.delayMs ? {body: {duration: '0s'}, done: tr('{0} is no longer slowed down.', name)}
    : {body: {duration: '800ms'}, done: tr('{0} was slowed down by 800 ms per send.', name)};
  return el('div', {class: `row replica ${b.state}`, 'data-key': name, title: [b.addr, b.problem && tr('Problem: {0}', b.problem)].filter(Boolean).join('\n')},
    el('b', {}, name), b.role && badge(roleOf(b) ?? '', b.replaced ? 'warn' : b.role), b.state !== 'running' && badge(stateOf(b.state) ?? '', 'bad'),
      b.delayMs > 0 && badge(`+${count(b.delayMs)} ms`, 'warn'),
    b.writesDisabled && badge(tr('writes disabled'), 'warn'), isIneligible && badge(tr('not electable'), 'bad'),
    el('span', {class: r && (apart || r.lagMs >= 1000 || !r.inSync) ? 'behind' : 'muted'}, detail), el('span', {class: 'grow'}),
    el('span', {class: 'row', 'data-key': 'controls'},
      (b.delayMs > 0 || b.role === 'master') && action(s, b.delayMs ? tr('Speed up') : tr('Slow down'), `${path}/delay`, {...delay, key: 'delay'}),
      controls(s, name, path, b.state)),
    others.length > 0 && el('span', {class: 'cut-off'}, tr('✕ cut off from {0}', others.join(', '))));
}

/** @type {Map<string, string | undefined>} each broker group's setting brokerRole */
const roles = new Map();

/** How long the picture waits for a role that it does not know yet. */
const roleWaitMs = 300;

/**
 * Updates the role of a broker group that has slaves. It waits briefly for the first response, so that a new page has its badges.
 * @type {(s: State, group: string) => Promise<void>}
 */
async function loadRole(s, group) {
  const master = masterOf(s, group);
  if (master?.state !== 'running' || !s.now.brokers.some(b => b.group === group && b !== master)) return;
  const loaded = /** @type {Promise<Schemas['BrokerSettings']>} */ (cached(`brokers/${encodeURIComponent(group)}/${master.id}/settings`))
    .then(({settings}) => roles.set(group, settings.brokerRole), () => undefined);
  if (roles.has(group)) return;
  roles.set(group, undefined);
  await Promise.race([loaded, new Promise(resolve => void setTimeout(resolve, roleWaitMs))]);
}

/**
 * Reports whether a master waits for its slaves.
 * @param {string} group
 */
function replicationMode(group) {
  const mode = {
    SYNC_MASTER: [tr('synchronous replication'), tr('The master waits for a slave before it acknowledges a send.')],
    ASYNC_MASTER: [tr('asynchronous replication'), tr('The master waits for no slave before it acknowledges a send.')],
  }[roles.get(group) ?? ''];
  return mode && el('span', {class: 'badge', title: mode[1]}, mode[0]);
}

/** @param {Schemas['Lease']} lease */
const isRunningOut = lease => lease.leftMs < lease.lengthMs * 0.7; // renewals come more often than that

/** @param {Schemas['Lease']} lease */
function leaseRow(lease) {
  const running = isRunningOut(lease);
  const text = lease.electing ? tr('electing a master') : running ? tr('lease runs out in {0}', duration(lease.leftMs)) : tr('lease');
  return el('span', {class: 'row lease'}, el('span', {class: lease.electing || running ? 'behind' : 'muted'}, text),
    bar(tr('lease of {0}', lease.group), lease.electing ? 0 : lease.leftMs, lease.lengthMs, running ? 'warn' : ''));
}

/**
 * Shows the controller that grants a lease. Its line leads to its broker group.
 * @type {(s: State, lease: Schemas['Lease']) => Element}
 */
function controllerCard(s, lease) {
  const name = `controller/${lease.group}`, master = `${lease.group}/${lease.master}`;
  const isCutOff = s.now.brokers.some(b => b.group === lease.group && b.id === lease.master && b.cutFrom?.some(other => other === '*' || other === name));
  let state = el('span', {class: 'muted'}, tr('master: {0}', master));
  if (lease.electing) state = el('span', {class: 'behind'}, tr('electing a master'));
  else if (isCutOff) state = el('span', {class: 'cut-off'}, tr('✕ cut off from {0}', master));
  else if (isRunningOut(lease)) state = el('span', {class: 'behind'}, tr('no renewal from {0}', master));
  return el('div', {class: 'node controller', 'data-key': name, 'data-elects': lease.group, 'data-line': isCutOff ? 'cut' : 'c5'},
    el('div', {class: 'row'}, el('b', {}, name), state));
}

/** @param {Schemas['Group']} g */
const ownQueues = g => g.queues.filter(q => !q.topic.startsWith('%RETRY%'));

/**
 * @param {Schemas['Group']} g
 * @param {Schemas['GroupQueue'][]} queues
 * @param {(q: Schemas['GroupQueue']) => string} name
 * @param {(q: Schemas['GroupQueue']) => string} kind
 */
function chips(g, queues, name, kind) {
  /** @param {Schemas['GroupQueue']} q */
  const chip = q => {
    const isContested = q.owners.length > 1 && q.queue >= 0 && !g.broadcasting;
    const title = tr('{0}: {1}, lag {2}', `${q.topic} ${queueName(q)}`, q.owners.join(', ') || tr('no owner'), count(q.lag));
    return el('span', {class: `queue ${isContested ? 'contested' : kind(q)}`, title},
      name(q), isContested && ` · ${tr('{0} owners', q.owners.length)}`, q.lag > 0 && [` · ${tr('lag')} `, el('b', {}, count(q.lag))]);
  };
  return [queues.slice(0, most.queues).map(chip), more(queues.length - most.queues)];
}

/**
 * Reports whether a group reads with POP. Its members then share the queues, and own none.
 * @type {(s: State, g: Schemas['Group']) => boolean}
 */
const pops = (s, g) => g.members.length > 0 && ownQueues(g).every(q => q.owners.length === 0) &&
  s.now.groups.some(other => other.name === g.name && other.acked);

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
    el('div', {class: 'row'}, el('b', {}, name), el('span', {class: 'muted'}, `${count(s.history.latest('sent', name))}/s`),
      members.length > 1 && replicationMode(name), el('span', {class: 'grow'}), lease && leaseRow(lease)),
    members.map(b => brokerRow(s, b)),
    reader && queues.length > 0 && el('div', {class: 'row queues'}, el('span', {class: 'muted'}, tr('queues of {0}', reader.name)),
      chips(reader, queues, q => `${q.topic} ${q.queue < 0 ? 'lite' : q.queue}`, q => (shared ? '' : colorOf(reader, q.owners[0])))));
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
    const trouble = hanging.includes(name) ? tr('handler hangs') : stalled > stalledAfterMs && tr('no progress for {0}', duration(stalled));
    // A member's part of the group's rate is estimated from its number of queues.
    const lines = [...Map.groupBy(shared ? queues : held, q => q.broker)].map(([broker, at]) => {
      const part = trouble ? 0 : shared ? 1 / Math.max(1, g.members.length - hanging.length) : at.length / (perBroker.get(broker)?.length ?? 1);
      return [broker, s.history.latest('read', `${g.name} ${broker}`) * part, isCut(s, broker, name) ? 'cut' : trouble ? 'warn' : kind];
    });
    return el('div', {class: 'owner', 'data-from': kind !== 'none' && JSON.stringify(lines)},
      el('span', {class: `legend ${kind}`, title: name}, shortName(name)),
      el('div', {class: 'row'}, trouble && badge(trouble, 'warn'),
        held.length === 0 && el('span', {class: 'muted'}, shared ? tr('pops from any queue') : tr('no queue')),
        chips(g, held, q => (topics.size > 1 ? `${q.topic} ` : '') + queueName(q), () => kind)));
  };
  const unowned = queues.filter(q => q.owners.length === 0);
  return el('div', {class: 'node', 'data-key': g.name},
    el('div', {class: 'row'}, limit < Infinity && choice(s, 'group', g.name, g.name), link('groups', g.name, limit < Infinity ? tr('details') : g.name),
      topics.size === 1 && el('span', {class: 'muted'}, tr('reads {0}', [...topics].join())),
      g.broadcasting && badge(tr('broadcasting')), g.orderly && badge(tr('orderly')), el('span', {class: 'grow'}),
      s.now.demo && el('span', {class: 'row', 'data-key': 'controls'},
        action(s, tr('Add consumer'), `${path}/add-consumer`, {done: tr('Added a consumer to {0}.', g.name)}),
        action(s, tr('Remove consumer'), `${path}/remove-consumer`, {done: tr('Removed a consumer from {0}.', g.name)}))),
    warning(g.conflict), warning(g.lagUnknown ? tr('The lag is unknown: {0}.', g.lagUnknown) : g.warning),
    g.members.slice(0, limit).map(m => row(m.clientId, colorOf(g, m.clientId), queues.filter(q => q.owners.includes(m.clientId)))),
    more(g.members.length - limit),
    !shared && unowned.length > 0 && row(tr('no owner'), 'none', unowned));
}

/**
 * Explains why lag can grow on a healthy broker.
 * @param {State} s
 * @param {Schemas['Producer']} p
 */
function diversion(s, p) {
  const avoided = p.brokers.filter(b => b.avoidedUntil).map(b => b.name), used = p.brokers.filter(b => !b.avoidedUntil && b.rate > 0).map(b => b.name);
  const turns = avoidedInTurns(s, p).map(b => b.name);
  if (turns.length > 0) {
    return el('p', {class: 'diversion behind'},
      tr('{0} cannot avoid {1} together, so each gets some sends. At this moment it avoids {2}.', producerName(p), turns.join(', '), avoided.join(', ')));
  }
  return avoided.length > 0 && used.length > 0 && el('p', {class: 'diversion behind'},
    tr('{0} avoids {1} and sends that share to {2}.', producerName(p), avoided.join(', '), used.join(', ')), ' ',
    tr('Lag grows there if the consumers of those queues cannot handle the extra messages.'));
}

/**
 * Returns the picture. drawTraffic adds its lines once it is in the document.
 * @param {State} s
 * @param {string[]} [hanging] the consumers whose handler is known to hang
 * @param {boolean} [hasStopped] the producers send no more, so they have no shares
 */
export async function picture(s, hanging, hasStopped = false) {
  // The order of magnitude decides, so that the selection does not change with every sample.
  /** @param {number} n */
  const magnitude = n => Math.ceil(Math.log10(1 + n));
  const producers = heaviest(s.now.producers, most.producers, p => (producerKey(p) === s.inputs.producer ? Infinity : magnitude(p.rate)));
  const summaries = heaviest(s.now.groups, most.groups, g => (g.name === s.inputs.group ? Infinity : magnitude(s.history.latest('fetched', g.name) + g.lag)));
  await Promise.all([...new Set(s.now.brokers.map(b => b.group))].map(group => loadRole(s, group)));
  const results = await Promise.allSettled(summaries.map(g => /** @type {Promise<Schemas['Group']>} */ (call(`groups/${encodeURIComponent(g.name)}`))));
  const groups = results.flatMap(result => (result.status === 'fulfilled' ? [result.value] : []));
  const reader = groups.find(g => g.name === s.inputs.group) ?? groups[0], selected = producers.find(p => producerKey(p) === s.inputs.producer);
  /** @type {(title: string, ...children: import('./dom.js').Child[]) => Element} */
  const column = (title, ...children) => el('section', {'aria-label': title}, el('h2', {}, title), children);
  return [
    el('div', {class: 'picture'},
      el('div', {},
        column(tr('Producers'), producers.map(p => producerCard(s, p, hasStopped)), more(s.now.producers.length - producers.length),
          el('span', {class: 'muted'}, producers.length === 0 ? tr('None is connected.') : !selected && tr('Select one for its fault table.'))),
        column(tr('Name servers'), s.now.nameServers.map((n, i) => nameServerCard(s, n, i))),
        s.now.leases.length > 0 && column(tr('Controllers'), s.now.leases.map(lease => controllerCard(s, lease)))),
      column(tr('Broker groups'), [...Map.groupBy(s.now.brokers, b => b.group)].map(([name, members]) => brokerGroupCard(s, name, members, reader)),
        producers.map(p => diversion(s, p))),
      column(tr('Consumers'), groups.map(g => ownership(s, g, g === reader ? most.members : most.otherMembers, hanging)),
        s.now.groups.length === 0 && el('span', {class: 'muted'}, tr('No consumer group yet.')),
        s.now.groups.length > groups.length && el('a', {href: '#groups'}, tr('All {0} groups', count(s.now.groups.length)))),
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
    ...all('data-elects').flatMap(({e, value}) => line(e, brokers.get(value), 0, e.getAttribute('data-line') ?? '')),
    ...all('data-from').flatMap(({e, value}) => {
      /** @type {unknown} */
      const rates = JSON.parse(value);
      return /** @type {[string, number, string][]} */ (rates).flatMap(([broker, rate, kind]) => line(brokers.get(broker), e, rate, kind));
    }),
  ]);
}
