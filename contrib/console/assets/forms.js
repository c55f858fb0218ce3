// What the forms do. Each returns the text of its notice.

import {call} from './api.js';
import {count, el} from './dom.js';
import {tr} from './language.js';
import {visible} from './text.js';

/** @import {Schemas} from './api.js' */
/** @import {State} from './console.js' */

/**
 * Asks in a modal dialog. Cancel has the focus, and Escape cancels.
 * @param {string} label of the button that agrees
 * @param {string} question
 * @returns {Promise<boolean>}
 */
export function confirmed(label, question) {
  const dialog = document.createElement('dialog'); // one per question, because its close event may come after the next has opened
  dialog.ariaLabel = visible(question);
  dialog.append(
    el('p', {class: 'text'}, question),
    el('div', {class: 'row'}, el('button', {value: 'no', autofocus: ''}, tr('Cancel')), el('button', {value: 'yes', class: 'danger'}, label)));
  document.body.append(dialog);
  dialog.showModal();
  return new Promise(resolve => dialog.addEventListener('close', () => {
    dialog.remove();
    resolve(dialog.returnValue === 'yes');
  }));
}

const escape = encodeURIComponent;
/** @param {string} local */
const instant = local => local && new Date(local).toISOString();
/** @param {string | undefined} choice */
const flag = choice => (choice === undefined ? undefined : choice === 'yes');
/** @param {string | undefined} text */
const number = text => (text ? Number(text) : undefined);
/** @param {string | undefined} text */
const words = text => text?.split(/[\s,]+/).filter(Boolean);

/** @type {(done: string, warning: string | undefined) => string} */
const warned = (done, warning) => (warning ? tr('{0} Warning: {1}.', done, warning) : done);

/** @type {(path: string, body: object, done: string) => Promise<string>} */
async function change(path, body, done) {
  /** @type {Schemas['Partial']} */
  const {warning} = await call(path, body);
  return warned(done, warning);
}

/** @typedef {Record<string, string | undefined>} Fields  of a form with data-diff, only those that the user has changed */

/** @type {(f: Fields) => object} */
const topicRequest = f => ({queues: number(f.queues), writeQueues: number(f.writeQueues), type: f.type || undefined,
  order: flag(f.order), compacted: flag(f.compacted), retention: f.retention?.trim() || undefined,
  liteExpiration: f.liteExpiration?.trim() || undefined, maxAge: f.maxAge?.trim() || undefined});
/** @type {(f: Fields) => object} */
const groupRequest = f => ({consume: flag(f.consume), fifo: flag(f.fifo), maxRetries: number(f.maxRetries), retryDelays: words(f.retryDelays)});

/**
 * By the form's ID; name is that of the page's address.
 * @type {Record<string, (fields: Fields, name: string, s: Pick<State, 'inputs'>) => string | Promise<string>>}
 */
export const forms = {
  login({token = ''}) {
    if (/[^!-~]/.test(token.trim())) throw new Error(tr('The token is wrong.'));
    sessionStorage.setItem('token', token.trim());
    return '';
  },
  search({topic = '', id = '', key = '', tag = '', from = '', to = ''}, _, s) {
    const query = new URLSearchParams({id: id.trim(), key: key.trim(), tag: tag.trim(), from: instant(from), to: instant(to)});
    s.inputs.search = `topics/${escape(topic.trim())}/messages?${query.toString()}`;
    s.inputs[s.inputs.search] = undefined; // the first page
    return '';
  },
  async send({body, tag, keys = '', shardingKey, delay = ''}, topic) {
    /** @type {Schemas['Sent']} */
    const sent = await call(`topics/${escape(topic)}/messages`,
      {body, tag, shardingKey, keys: keys.split(' ').filter(Boolean), delay: delay.trim() || undefined});
    return sent.warning ?? tr('Sent {0}.', sent.id);
  },
  async reset({topic: typed = '', to, time = ''}, group) {
    if (!time === !to) throw new Error(tr('Choose "this time" and enter one, or leave the time empty.'));
    const path = `groups/${escape(group)}`, topic = typed.trim();
    const reads = await /** @type {Promise<Schemas['Group']>} */ (call(path)).then(g => g.queues.some(q => q.topic === topic), () => false);
    const [target, effect] = to === 'last' ? [tr('the end'), tr('It skips every message that it has not consumed.')]
      : to ? [tr('the oldest message'), tr('It gets every message again.')]
        : [time.replace('T', ' '), tr('It skips earlier messages, and gets later ones again.')];
    const risk = reads ? effect : tr('{0} does not read {1}, whose messages would count as its lag.', group, topic);
    if (!await confirmed(tr('Reset'), tr('Move {0} to {1} of {2}? {3}', group, target, topic, risk))) return '';
    /** @type {Schemas['Offsets']} */
    const {offsets, warning} = await call(`${path}/reset`, {topic, to: to || instant(time)});
    return warned(tr('Reset {0} queues.', count(offsets.length)), warning);
  },
  async 'fast-forward'({duration = ''}) {
    return change('fast-forward', {duration: duration.trim()}, tr('Skipped {0}.', duration));
  },
  async 'create-topic'(fields) {
    const name = fields.name?.trim() ?? '', path = `topics/${escape(name)}`;
    if (await call(path).then(() => true, () => false)) throw new Error(tr('The topic {0} exists: change it on its page.', name));
    return change(`${path}/create`, topicRequest(fields), tr('Created {0}.', name));
  },
  async 'change-topic'(fields, topic) {
    if (Object.keys(fields).length === 0) return tr('Nothing has changed.');
    if (fields.retention?.trim() === '') fields.retention = 'broker';
    const risks = [fields.retention && fields.retention.trim() !== 'never' && tr('Messages that are older than the new retention are deleted.'),
      (fields.queues ?? fields.writeQueues) && tr('Sharding keys move to other queues.'),
      fields.queues && tr('The messages of a removed queue can no longer be read, so a broker refuses to remove one that a group has not consumed.'),
      fields.queues && tr('Lower only the write queues first, and wait.')].filter(Boolean);
    if (risks.length > 0 && !await confirmed(tr('Change'), tr('Change {0}? {1}', topic, risks.join(' ')))) return '';
    return change(`topics/${escape(topic)}/update`, topicRequest(fields), tr('Changed {0}.', topic));
  },
  async 'delete-topic'(_, topic) {
    if (!await confirmed(tr('Delete'), tr('Delete the topic {0} with all its messages and offsets? This cannot be undone.', topic))) return '';
    const done = await change(`topics/${escape(topic)}/delete`, {}, tr('Deleted {0}.', topic));
    history.replaceState(null, '', '#topics');
    return done;
  },
  async 'create-group'(fields) {
    const name = fields.name?.trim() ?? '';
    /** @type {Schemas['GroupSettingsList']} */
    const {groups} = await call('groups');
    if (groups.some(g => g.name === name)) throw new Error(tr('The group {0} exists: change it on its page.', name));
    return change(`groups/${escape(name)}/create`, groupRequest({...fields, retryDelays: fields.retryDelays?.trim() || undefined}), tr('Created {0}.', name));
  },
  async 'change-group'(fields, group) {
    return Object.keys(fields).length === 0 ? tr('Nothing has changed.')
      : change(`groups/${escape(group)}/update`, groupRequest(fields), tr('Changed {0}.', group));
  },
  async 'delete-group'(_, group) {
    const path = `groups/${escape(group)}`;
    const members = await /** @type {Promise<Schemas['Group']>} */ (call(path)).then(g => g.members.length, () => 0);
    if (members > 0) throw new Error(tr('{0} has members, which would create it again: stop them first.', group));
    if (!await confirmed(tr('Delete'), tr('Delete the group {0} with its offsets and pending retries? Its dead letters stay. This cannot be undone.',
      group))) return '';
    const done = await change(`${path}/delete`, {}, tr('Deleted {0}.', group));
    history.replaceState(null, '', '#groups');
    return done;
  },
};
