// Pages of messages. An open message shows its whole body, and what each consumer group has done with it.

import {cached, call} from './api.js';
import {action, badge, count, el, link, moment, queueName, reason, table, warning} from './dom.js';
import {tr} from './language.js';
import {indented} from './text.js';

/** @import {Schemas} from './api.js' */
/** @import {State} from './console.js' */
/** @import {Child} from './dom.js' */

/** @type {Record<Schemas['Delivery']['state'], [text: string, kind: string]>} */
const states = {
  waiting: [tr('not delivered yet'), ''], inFlight: [tr('delivered, not acknowledged'), 'warn'], retrying: [tr('waits for a retry'), 'warn'],
    dead: [tr('dead letter'), 'bad'],
  consumed: [tr('consumed'), 'c2'], filtered: [tr('filtered out'), ''], passed: [tr('consumed or filtered out'), 'c2'],
};

/** @param {Schemas['Message']} m */
const bodyOf = m => m.body ?? (m.bodyBase64 ? `base64: ${m.bodyBase64}` : '');

/** @param {string} body */
const preview = body => (body.length > 60 ? `${body.slice(0, 60).replace(/[\ud800-\udbff]$/, '')}…` : body);

/** @type {WeakMap<Schemas['Message'], string>} */
const formatted = new WeakMap();

/**
 * Shows a body, loading it first if the list has only its beginning.
 * @param {string} offsetId
 * @param {Schemas['Message']} [listed]
 */
export async function wholeBody(offsetId, listed) {
  try {
    /** @type {Schemas['Message']} */
    const m = listed && !listed.truncated ? listed : await cached(`messages/${offsetId}`), text = formatted.get(m) ?? indented(bodyOf(m));
    formatted.set(m, text);
    return [el('pre', {class: 'text', tabindex: 0}, text),
      text !== bodyOf(m) && el('details', {}, el('summary', {}, tr('As stored')), el('pre', {class: 'text', tabindex: 0}, bodyOf(m)))];
  } catch (e) {
    return [warning(tr('The whole body cannot be read: {0}', reason(e))), listed && el('pre', {class: 'text'}, bodyOf(listed))];
  }
}

/** @param {Schemas['Message']} m */
async function deliveries(m) {
  try {
    /** @type {Schemas['DeliveryList']} */
    const list = await cached(`messages/${m.offsetId}/groups`, 3000);
    return [warning(list.warning), list.groups.length === 0 && el('p', {class: 'muted'}, tr('No consumer group reads this topic.')),
      el('ul', {class: 'deliveries'}, list.groups.map(d => el('li', {'data-key': d.group},
        link('groups', d.group), ' ', badge(...states[d.state]), ' ', el('span', {class: 'text muted'},
        [d.failures > 0 && tr('{0} failed', count(d.failures)), d.due && tr('next attempt {0}', moment(d.due)), d.lastError].filter(Boolean).join(' · ')))))];
  } catch (e) {
    return warning(tr('Its consumer groups are unknown: {0}', reason(e)));
  }
}

/** @param {Schemas['TraceStep']} step */
function traceText({kind, group, tookMs, success, retries, decision = ''}) {
  const took = count(tookMs);
  return {
    Pub: success ? tr('{0} sent it in {1} ms', group, took) : tr('{0} failed to send it in {1} ms', group, took),
    SubBefore: retries ? tr('a handler of {0} began retry {1}', group, count(retries)) : tr('a handler of {0} began', group),
    SubAfter: success ? tr('the handler of {0} succeeded after {1} ms', group, took) : tr('the handler of {0} failed after {1} ms', group, took),
    EndTransaction: tr('{0} ended its transaction with {1}', group, decision),
  }[kind];
}

/** @param {Schemas['Message']} m */
async function trace(m) {
  try {
    /** @type {Schemas['Trace']} */
    const {steps, warning: problem} = await cached(`messages/${m.offsetId}/trace`, 3000);
    return [warning(problem), steps.length > 0 && el('ol', {class: 'deliveries trace', 'aria-label': tr('Trace')},
      steps.map(step => el('li', {}, el('time', {class: 'muted'}, moment(step.time)), ' ', el('span', {class: 'text'}, traceText(step)))))];
  } catch (e) {
    return warning(tr('Its trace is unknown: {0}', reason(e)));
  }
}

/** @type {(s: State, m: Schemas['Message'], withGroups: boolean) => Promise<Element>} */
export async function details(s, m, withGroups) {
  const facts = [['ID', m.id], [tr('Offset ID'), m.offsetId], [tr('Topic'), m.topic], [tr('Sharding key'), m.shardingKey], [tr('Retries'), m.retries],
    [tr('Size'), tr('{0} bytes', count(m.bodySize))]].filter(([, value]) => value);
  return el('details', {'data-opens': m.offsetId}, el('summary', {class: 'text'}, preview(bodyOf(m)) || tr('(empty)')),
    s.opened.has(m.offsetId) && [
      el('div', {}, await wholeBody(m.offsetId, m)),
      el('dl', {}, [...facts, ...Object.entries(m.properties ?? {})]
        .map(([name, value]) => [el('dt', {class: 'text'}, name), el('dd', {class: 'text'}, value)])),
      withGroups && await deliveries(m),
      s.now.topics.some(t => t.name === 'RMQ_SYS_TRACE_TOPIC') && await trace(m),
    ]);
}

/**
 * @typedef {object} Listing
 * @property {string} path of the API, without the parameter after
 * @property {string} empty
 * @property {boolean} [search] it is loaded once, and its messages show their consumer groups
 * @property {string[]} [heads] of further columns
 * @property {(m: Schemas['Message']) => Child[]} [cells]
 */

/** @type {(s: State, listing: Listing) => Promise<Child>} */
export async function messageList(s, {path, empty, search = false, heads = [], cells = () => []}) {
  const trail = s.inputs[path]?.split(' ').filter(Boolean) ?? []; // the cursors that have led to this page
  const url = `${path}${path.includes('?') ? '&' : '?'}after=${encodeURIComponent(trail.at(-1) ?? '')}`;
  /** @type {Schemas['MessageList']} */
  const list = await (search ? cached(url) : call(url));
  const rows = await Promise.all(list.messages.map(async m => [
    moment(m.storeTime), m.due ? `${m.topic} ${queueName(m.location)}` : `${queueName(m.location)} #${m.offset}`,
    m.tag && el('span', {class: 'text'}, m.tag), m.keys && el('span', {class: 'text'}, m.keys.join(' ')), await details(s, m, search), ...cells(m),
  ]));
  return [
    warning(list.warning),
    el('div', {'data-key': 'pages'}, pager(path, tr('Page {0}', trail.length + 1), trail.length > 0 && trail.slice(0, -1).join(' '),
      list.next !== undefined && [...trail, list.next].join(' '))),
    el('div', {class: 'messages', 'data-key': 'messages'},
      table([tr('Stored'), tr('Queue'), tr('Tag'), tr('Keys'), tr('Body'), ...heads], rows, empty, list.messages.map(m => m.offsetId))),
  ];
}

/**
 * The buttons of a dead letter.
 * @type {(s: State, group: string, m: Schemas['Message']) => Child}
 */
export const deadLetterActions = (s, group, m) => [
  action(s, tr('Resend'), `dead-letters/${m.offsetId}/resend`, {done: tr('Resent the message to {0}.', group)}),
  action(s, tr('Resend and delete'), `dead-letters/${m.offsetId}/resend-and-delete`,
    {done: tr('Resent the message to {0}, and deleted its dead letter.', group)}),
  action(s, tr('Delete'), `dead-letters/${m.offsetId}/delete`, {question: tr('Delete this dead letter?'), done: tr('Deleted the dead letter.')}),
];

/**
 * Buttons that set an input to the previous or the next page. They stay focusable at either end.
 * @type {(input: string, text: string, previous: string | false, next: string | false) => Child}
 */
export function pager(input, text, previous, next) {
  /** @type {(label: string, value: string | false) => Element} */
  const button = (label, value) => el('button', {'data-choose': value !== false && input, value, 'aria-disabled': value === false && 'true'}, label);
  return (previous !== false || next !== false)
    && el('div', {class: 'row pager'}, button(tr('Previous'), previous), el('span', {class: 'muted'}, text), button(tr('Next'), next));
}
