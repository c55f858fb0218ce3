// The forms that create, change and delete topics and groups.

import {el} from './dom.js';
import {tr} from './language.js';

/** @import {Schemas} from './api.js' */
/** @import {Child} from './dom.js' */

/** @type {(label: string, name: string, value: string | number, attributes?: Record<string, string | number | boolean>) => Element} */
const input = (label, name, value, attributes) => el('label', {}, label, el('input', {name, value, autocomplete: 'off', ...attributes}));
/** @type {(label: string, name: string, value: string, options: string[], text?: (option: string) => string) => Element} */
const select = (label, name, value, options, text = option => option) =>
  el('label', {}, label, el('select', {name}, options.map(option => el('option', {value: option, selected: option === value}, text(option)))));
/** @param {boolean} value */
export const yesNo = value => (value ? tr('yes') : tr('no'));
/** @type {(label: string, name: string, value: boolean) => Element} */
const choice = (label, name, value) => select(label, name, value ? 'yes' : 'no', ['no', 'yes'], option => yesNo(option === 'yes'));

/**
 * Shortens a duration of the API, such as 72h0m0s to 3d.
 * @param {string} text
 */
export const brief = text => text.replace(/(?<=m)0s$/, '').replace(/(?<=h)0m$/, '').replace(/^\d+h$/, h => (parseInt(h) % 24 ? h : `${parseInt(h) / 24}d`));

/** @param {Pick<Schemas['TopicSettings'], 'queues' | 'type' | 'order' | 'retention' | 'liteExpiration' | 'maxAge'> & {writeQueues?: number}} t */
const topicFields = t => [
  input(tr('Queues per broker group'), 'queues', t.queues, {type: 'number', min: 1, required: true}),
  t.writeQueues !== undefined && input(tr('Write queues'), 'writeQueues', t.writeQueues, {type: 'number', min: 1, required: true}),
  select(tr('Type for gRPC'), 'type', t.type, ['UNSPECIFIED', 'NORMAL', 'FIFO', 'DELAY', 'TRANSACTION', 'PRIORITY', 'LITE', 'MIXED']),
  choice(tr('Ordered'), 'order', t.order), input(tr('Retention: 30d, never or broker'), 'retention', brief(t.retention)),
  input(tr('Maximum age: 7d or never'), 'maxAge', brief(t.maxAge ?? '')),
  t.type === 'LITE' && input(tr('Lite topics expire: 1h or never'), 'liteExpiration', brief(t.liteExpiration ?? 'never')),
];

/** @param {Omit<Schemas['GroupSettings'], 'name' | 'consume'>} g */
const groupFields = g => [
  input(tr('Retries'), 'maxRetries', g.maxRetries, {type: 'number', min: 0, required: true}), choice(tr('FIFO for gRPC'), 'fifo', g.fifo),
  input(tr('Retry delays for gRPC'), 'retryDelays', g.retryDelays?.map(brief).join(' ') ?? '', {placeholder: g.exponential ? tr('exponential') : '1s 10s 1m'}),
];

/** @type {(id: string, title: string, label: string, ...fields: Child[]) => Element} */
const form = (id, title, label, ...fields) => el('form', {id, 'data-key': id, 'data-diff': true}, el('h2', {}, title), fields, el('button', {}, label));
/** @type {(kind: string, label: string) => Element} */
const deletion = (kind, label) => el('form', {id: `delete-${kind}`, 'data-key': 'delete'}, el('button', {class: 'danger'}, label));
const nameField = () => input(tr('Name'), 'name', '', {required: true});

export const newTopic = () => form('create-topic', tr('Create a topic'), tr('Create'), nameField(),
  topicFields({queues: 8, type: 'UNSPECIFIED', order: false, retention: 'broker'}), choice(tr('Compacted'), 'compacted', false));
export const newGroup = () => form('create-group', tr('Create a group'), tr('Create'), nameField(), groupFields({maxRetries: 16, fifo: false}));
/** @param {Schemas['TopicSettings'] | undefined} t */
export const topicForms = t => [t && form('change-topic', tr('Change the settings'), tr('Save'), topicFields(t)), deletion('topic', tr('Delete this topic'))];
/** @param {Schemas['GroupSettings'] | undefined} g */
export const groupForms = g => [g && form('change-group', tr('Change the settings'), tr('Save'), choice(tr('May consume'), 'consume', g.consume),
  groupFields(g)), deletion('group', tr('Delete this group'))];
