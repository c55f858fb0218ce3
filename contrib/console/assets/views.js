// The pages. Each gets the console's state and the name after the slash in its address,
// and returns its elements.

import {cached, call} from './api.js';
import {chart} from './charts.js';
import {action, byteSize, count, el, filterField, link, moment, noNumber, queueName, reason, table, warning} from './dom.js';
import {eventList, eventsPage} from './events.js';
import {jobsView} from './jobs.js';
import {tr} from './language.js';
import {lessonsPage} from './lessons.js';
import {deadLetterActions, messageList, pager, wholeBody} from './messages.js';
import {ownership, picture, roleOf, stateOf} from './picture.js';
import {brief, groupForms, newGroup, newTopic, topicForms, yesNo} from './settings.js';

/** @import {Schemas} from './api.js' */
/** @import {State} from './console.js' */
/** @import {Child} from './dom.js' */

const escape = encodeURIComponent;
/** @param {string} text */
const heading = text => el('h2', {}, text);
/** @type {(group: Schemas['GroupSummary'], n: number) => number | null} */
const known = (group, n) => (group.lagUnknown ? null : n);

const pageRows = 50, settingsMaxAgeMs = 5000;

/**
 * A table that can be filtered by name. Only one page of its rows is built.
 * @template {{name: string}} T
 * @param {State} s
 * @param {{kind: string, empty: string, heads: string[], items: T[], row: (item: T) => Child[], filters?: Child}} list
 */
function longTable(s, {kind, empty, heads, items, row, filters}) {
  const text = (s.inputs[kind] ?? '').trim().toLowerCase(), found = items.filter(item => item.name.toLowerCase().includes(text));
  const input = `${kind} page ${text}`, last = Math.max(0, Math.ceil(found.length / pageRows) - 1), page = Math.min(Number(s.inputs[input] ?? 0), last);
  const shown = found.slice(page * pageRows, (page + 1) * pageRows);
  return el('div', {'data-key': kind},
    el('div', {class: 'row filters'}, filterField(s, tr('Name contains'), kind), filters),
    el('div', {}, pager(input, tr('{0} to {1} of {2}', count(page * pageRows + 1), count(page * pageRows + shown.length), count(found.length)),
      page > 0 && String(page - 1), page < last && String(page + 1))),
    table(heads, shown.map(row), text ? tr('No name matches.') : empty, shown.map(item => item.name)));
}

/** @type {() => Promise<Schemas['GroupSettingsList']>} */
const groupSettings = () => /** @type {Promise<Schemas['GroupSettingsList']>} */ (cached('groups', settingsMaxAgeMs))
  .catch((/** @type {unknown} */ e) => ({groups: [], warning: reason(e)}));

/**
 * Lists what retention spares on the masters.
 * @type {(s: State, keep: (k: Schemas['Kept']) => boolean) => Child}
 */
function keptTable(s, keep) {
  const rows = s.now.brokers.filter(b => b.role === 'master')
    .flatMap(b => (b.kept ?? []).filter(keep).map(k => ({...k, broker: b.group}))).sort((a, b) => b.messages - a.messages);
  return rows.length > 0 && el('div', {'data-key': 'kept'}, heading(tr('Kept from retention until consumed')),
    table([tr('Group'), tr('Topic'), tr('Broker group'), tr('Messages')], rows.slice(0, pageRows)
      .map(k => [k.group ? link('groups', k.group) : tr('the first to subscribe'), link('topics', k.topic), k.broker, k.messages]), ''));
}

/**
 * Shows each running broker's directory, and why a master refuses sends.
 * @param {State} s
 */
function spaceTable(s) {
  const rows = s.now.brokers.flatMap(({group, id, space}) => (space ? [[
    `${group}/${id}`,
    byteSize(space.dirBytes),
    space.maxBytes > 0 ? byteSize(space.maxBytes) : tr('none'),
    space.roomBytes >= 0 ? byteSize(space.roomBytes) : tr('unknown'),
  ]] : []));
  const refusals = s.now.brokers.map(b => b.role === 'master' && b.problem && warning(`${b.group}/${b.id}: ${b.problem}`));
  return rows.length > 0 && el('div', {'data-key': 'space'}, heading(tr('Disk space')),
    table([tr('Broker'), tr('Size'), tr('Limit'), tr('Room for sends')], rows, ''), refusals);
}

/**
 * @param {string} group
 * @param {Schemas['LiteGroup']} lite
 */
async function liteTable(group, lite) {
  const list = await /** @type {Promise<Schemas['LiteLagList']>} */ (cached(`groups/${escape(group)}/lite-lag`, 3000))
    .catch((/** @type {unknown} */ e) => ({liteTopics: [], warning: reason(e)}));
  return el('div', {'data-key': 'lite'}, heading(tr('Lite topics with the most lag')), warning(list.warning),
    el('p', {class: 'muted'}, [tr('Bound to {0}', lite.parent ?? ''), lite.wildcard && tr('Receives every name'),
      lite.exclusive ? tr('Exclusive') : tr('Shared')].filter(Boolean).join(' · ')),
    table([tr('Lite topic'), tr('Broker group'), tr('Lag'), tr('Oldest message')], list.liteTopics.map(l => [l.name, l.broker, l.lag, moment(l.oldest)]),
      tr('None.')));
}

/** @type {(s: State, group: string) => Promise<Child>} */
async function subscriptionTable(s, group) {
  const path = `groups/${escape(group)}/subscriptions`;
  const list = await /** @type {Promise<Schemas['SubscriptionList']>} */ (cached(path, settingsMaxAgeMs))
    .catch((/** @type {unknown} */ e) => ({subscriptions: [], warning: reason(e)}));
  /** @type {(sub: Schemas['Subscription'] & {name: string}) => Child[]} */
  const row = sub => [
    link('topics', sub.topic), sub.declared ? tr('declared') : sub.expired ? tr('expired') : tr('active'), sub.backlog, brief(sub.unused),
    action(s, tr('End'), `${path}/${escape(sub.topic)}/delete`, {
      done: tr('Ended the subscription to {0}.', sub.topic),
        question: tr('End the subscription of {0} to {1}? Retention may then delete its backlog without a report.', group, sub.topic),
    }),
  ];
  const items = list.subscriptions.map(sub => ({...sub, name: sub.topic}));
  return el('div', {'data-key': 'subscribed'}, heading(tr('Subscriptions')), list.warning && warning(list.warning),
    longTable(s, {kind: 'subscriptions', empty: tr('No subscriptions.'), heads: [tr('Topic'), tr('State'), tr('Backlog'), tr('Unused for'), ''], items, row}));
}

/** @type {(s: State, keep?: (name: string) => boolean) => Child} */
function groupCharts(s, keep) {
  return [chart(tr('Fetched per second'), s.history.lines('fetched', keep), s.events), chart(tr('Lag in messages'), s.history.lines('lag', keep), s.events)];
}

/** @type {Record<string, (s: State, name: string) => Child | Promise<Child>>} */
export const pages = {
  async overview(s) {
    const own = new Set(s.now.topics.filter(t => !t.system).map(t => t.name));
    return [
      s.now.demo && el('p', {class: 'muted'}, tr('Try it: add a consumer to shipping, slow down a master, or kill one. A failover takes about 6 seconds.'),
        ' ', el('a', {href: '#lessons'}, tr('Or take a guided lesson.'))),
      await picture(s),
      el('div', {class: 'charts'}, chart(tr('Sent per second, by broker group'), s.history.lines('sent'), s.events),
        chart(tr('Stored per second'), s.history.lines('stored', name => own.has(name)), s.events), groupCharts(s)),
      heading(tr('Latest events')),
      eventList(s.events.slice(-8)),
    ];
  },

  async topics(s, name) {
    if (!name) {
      const system = s.inputs.topicKind === 'system';
      return [heading(tr('Topics')), longTable(s, {
        kind: 'topics', empty: tr('No topics.'), heads: [tr('Topic'), tr('Stored per second'), tr('Stored since start')],
          items: s.now.topics.filter(t => t.system === system),
        row: t => [link('topics', t.name), s.history.latest('stored', t.name), t.in],
        filters: el('label', {}, tr('Show'), el('select', {'data-input': 'topicKind'}, el('option', {value: 'own'}, tr('your topics')),
          el('option', {value: 'system', selected: system}, tr('system topics')))),
      }), s.now.allowChanges && newTopic()];
    }
    const path = `topics/${escape(name)}`;
    /** @type {[Schemas['Topic'], Schemas['TopicSettingsList']]} */
    const responses = await Promise.all([call(path),
      cached(`${path}/settings`, settingsMaxAgeMs).catch((/** @type {unknown} */ e) => ({brokers: [], warning: reason(e)}))]);
    const [topic, settings] = responses, system = s.now.topics.some(t => t.name === name && t.system);
    return [
      heading(name), el('p', {}, link('messages', name, tr('Browse its messages'))), el('div', {}, warning(topic.warning ?? settings.warning)),
      el('div', {class: 'charts'}, chart(tr('Stored per second'), s.history.lines('stored', other => other === name), s.events)),
      table([tr('Queue'), tr('First offset'), tr('Next offset'), tr('Last stored')],
        topic.queues.map(q => [queueName(q), q.minOffset, q.maxOffset, moment(q.lastStoreTime)]), tr('No queues.')),
      keptTable(s, k => k.topic === name), heading(tr('Settings')),
      table([tr('Broker group'), tr('Queues'), tr('Write queues'), tr('Permission'), tr('Type'), tr('Ordered'), tr('Compacted'), tr('Retention')],
        settings.brokers.map(t => [t.broker, t.queues, t.writeQueues, t.perm, t.liteExpiration ? tr('{0}, expiring after {1}', t.type,
          brief(t.liteExpiration)) : t.type, yesNo(t.order), yesNo(t.compacted),
          t.maxAge ? tr('{0}, consumed or not', brief(t.maxAge)) : brief(t.retention)]), tr('Unknown.')),
      s.now.allowChanges && (system ? name.startsWith('%DLQ%') && topicForms(undefined) : topicForms(settings.brokers[0])),
    ];
  },

  async groups(s, name) {
    const configured = await groupSettings();
    if (!name) {
      const active = new Set(s.now.groups.map(g => g.name));
      const idle = configured.groups.filter(g => !active.has(g.name)).map(g => ({name: g.name, out: 0, lag: 0, inFlight: 0, retries: 0, deadLetters: 0}));
      return [heading(tr('Consumer groups')), longTable(s, {
        kind: 'groups', empty: tr('No groups.'), heads: [tr('Group'), tr('Fetched per second'), tr('Lag'), tr('In flight'), tr('Retries'), tr('Dead letters')],
          items: [...s.now.groups, ...idle].sort((a, b) => (a.name < b.name ? -1 : 1)),
        row: g => [link('groups', g.name), s.history.latest('fetched', g.name), known(g, g.lag), known(g, g.inFlight), g.retries, g.deadLetters],
      }), s.now.allowChanges && newGroup()];
    }
    const path = `groups/${escape(name)}`, settings = configured.groups.find(g => g.name === name), tag = s.inputs[`tag ${name}`]?.trim() ?? '';
    const g = await /** @type {Promise<Schemas['Group']>} */ (call(path)).catch((/** @type {unknown} */ e) => {
      if (!settings) throw e;
    });
    const dead = await messageList(s, {
      path: `${path}/dead-letters?tag=${escape(tag)}`, empty: tr('None.'), heads: [tr('Last error'), ''],
      cells: m => [m.lastError && el('span', {class: 'text'}, m.lastError), el('span', {class: 'actions'}, deadLetterActions(s, name, m))],
    }).catch((/** @type {unknown} */ e) => (g ? warning(reason(e)) : el('p', {class: 'muted'}, tr('None.'))));
    return [
      heading(name),
      g ? await jobsView(s, g) : null,
      el('div', {'data-key': 'consumers'}, g ? [
        heading(tr('Consumers and queues')), ownership(s, g), el('div', {class: 'charts'}, groupCharts(s, other => other === name)),
        table([tr('Topic'), tr('Queue'), tr('Owner'), tr('Committed'), tr('Next offset'), tr('Lag')],
          g.queues.map(q => [q.topic, queueName(q), q.owners.join(', '), q.committed < 0 ? noNumber : q.committed, q.maxOffset, q.lag]), tr('No queues.')),
      ] : el('p', {class: 'muted'}, tr('It has no members and no offsets.'))),
      settings?.lite && await liteTable(name, settings.lite), await subscriptionTable(s, name), keptTable(s, k => k.group === name),
      settings && el('div', {'data-key': 'settings'}, heading(tr('Settings')), el('p', {class: 'muted'}, [
        !settings.consume && tr('May not consume'), settings.fifo && tr('FIFO'),
        tr('Up to {0} retries, unless a consumer sets its own limit', count(settings.maxRetries)),
        settings.exponential && tr('Exponential retry delays'),
        settings.retryDelays && tr('Retry delays {0}', settings.retryDelays.map(brief).join(' '))].filter(Boolean).join(' · '))),
      heading(tr('Dead letters')), el('div', {class: 'row filters', 'data-key': 'filter'}, filterField(s, tr('Tag'), `tag ${name}`)),
        el('div', {'data-key': 'dead'}, dead),
      s.now.allowChanges && groupForms(settings),
    ];
  },

  messages(s) {
    const path = s.inputs.search;
    return path ? messageList(s, {path, empty: tr('No message matches.'), search: true})
      : el('p', {class: 'muted'}, tr('A topic alone shows its messages, newest first.'));
  },

  async scheduled(s) {
    return [heading(tr('Scheduled messages, due first')),
      await messageList(s, {path: 'scheduled', empty: tr('Nothing is scheduled.'), heads: [tr('Due'), tr('Retry for')],
        cells: m => [moment(m.due), m.retryGroup]})];
  },

  async transactions(s) {
    const typed = s.inputs.transactions?.trim() ?? '', topic = s.now.topics.some(t => t.name === typed) ? typed : '';
    /** @type {Schemas['TransactionList']} */
    const {transactions, total, warning: problem} = await call(`transactions?limit=200&topic=${escape(topic)}`);
    const rows = await Promise.all(transactions.map(async t => [moment(t.storeTime), `${t.location.topic} ${queueName(t.location)}`, t.producerGroup, t.checks,
      el('details', {'data-opens': t.offsetId}, el('summary', {class: 'text'}, t.id), s.opened.has(t.offsetId) && await wholeBody(t.offsetId))]));
    return [heading(tr('Open transactions, oldest first')), el('div', {class: 'row filters'}, filterField(s, tr('Topic'), 'transactions')),
      el('div', {}, warning(typed === topic ? problem : tr('There is no topic {0}. These are of all topics.', typed)),
        total > rows.length && el('p', {class: 'muted'}, tr('The oldest {0} of {1}.', count(rows.length), count(total)))),
      el('div', {class: 'messages'}, table([tr('Stored'), tr('Queue'), tr('Producer group'), tr('Checks'), tr('Message')], rows,
        tr('No transaction is open.'), transactions.map(t => t.offsetId)))];
  },

  async brokers(s, name) {
    if (!name) {
      return [heading(tr('Brokers')), table([tr('Broker'), tr('State'), tr('Role'), tr('Writable'), tr('Address'), tr('Scheduled')],
        s.now.brokers.map(b => [link('brokers', `${b.group}/${b.id}`), stateOf(b.state), roleOf(b),
          b.writesDisabled ? tr('no: writes are disabled') : yesNo(b.writable), b.addr, b.scheduled]), ''), spaceTable(s), keptTable(s, () => true)];
    }
    /** @type {Schemas['BrokerSettings']} */
    const {settings} = await cached(`brokers/${name.split('/').map(escape).join('/')}/settings`, settingsMaxAgeMs);
    return [heading(tr('Settings of {0}', name)), longTable(s, {
      kind: 'settings', empty: tr('No settings.'), heads: [tr('Name'), tr('Value')], items: Object.keys(settings).sort().map(key => ({name: key})),
        row: ({name: key}) => [el('span', {class: 'text'}, key), el('span', {class: 'text'}, settings[key])],
    })];
  },

  events: eventsPage,
  lessons: lessonsPage,
};
