// A consumer group's jobs: the counts, which filter the list, and the actions on one job.

import {cached} from './api.js';
import {action, count, el, filterField, moment, reason, table, warning} from './dom.js';
import {tr} from './language.js';
import {deadLetterActions, details, pager} from './messages.js';

/** @import {Schemas} from './api.js' */
/** @import {State} from './console.js' */
/** @import {Child} from './dom.js' */
/** @typedef {Schemas['JobState']} JobState */

/** @type {JobState[]} in the order of the list */
const states = ['retrying', 'running', 'waiting', 'scheduled', 'dead'];

const rowsPerState = 10; // without a filter
const pageRows = 50;
const maxListed = 1000; // the API's limit
const maxAgeMs = 3000;
const settingsMaxAgeMs = 60000;

/**
 * @typedef {object} Selection
 * @property {JobState | undefined} state
 * @property {string} key
 * @property {string} pageInput
 * @property {number} page from 0
 */

/** @type {(s: State, group: string) => Selection} */
function selectionOf(s, group) {
  const state = states.find(other => other === s.inputs[`job state ${group}`]);
  const key = s.inputs[`job key ${group}`]?.trim() ?? '';
  const pageInput = `job page ${group} ${state ?? ''} ${key}`;
  return {state, key, pageInput, page: Number(s.inputs[pageInput] ?? 0)};
}

/**
 * The API lists jobs from the first, so a page needs those before it. One more shows whether another page follows.
 * @param {Selection} selection
 */
function queryOf({state, key, page}) {
  if (key) return `key=${encodeURIComponent(key)}&limit=${maxListed}`;
  if (state) return `state=${state}&limit=${Math.min((page + 1) * pageRows + 1, maxListed)}`;
  return `limit=${rowsPerState}`;
}

/**
 * A running job has its button too: the broker knows whether a consumer still has it.
 * @type {(s: State, group: string, job: Schemas['Message']) => Child}
 */
function actionsOf(s, group, job) {
  if (job.state === 'dead') return deadLetterActions(s, group, job);
  const path = `groups/${encodeURIComponent(group)}/jobs`;
  const body = {id: job.id};
  const name = [job.tag, ...job.keys ?? [job.id]].filter(Boolean).join(' ');
  const question = tr('Give up the job {0}? {1} will not run it, and it leaves no dead letter. This cannot be undone.', name, group);
  const canRun = job.state === 'retrying' || job.state === 'scheduled';
  return [
    canRun && action(s, tr('Run now'), `${path}/run`, {body, done: tr('The job is due now.')}),
    action(s, tr('Give up'), `${path}/cancel`, {body, question, done: tr('Gave up the job.')}),
  ];
}

/**
 * In a priority topic, a job's queue is its priority. Elsewhere, as among dead letters, it has none.
 * @type {(job: Schemas['Message']) => Promise<number | undefined>}
 */
async function priorityOf({topic, location}) {
  if (location.topic !== topic) return undefined;
  const path = `topics/${encodeURIComponent(topic)}/settings`;
  const isPriorityTopic = await /** @type {Promise<Schemas['TopicSettingsList']>} */ (cached(path, settingsMaxAgeMs))
    .then(list => list.brokers.some(b => b.type === 'PRIORITY'), () => false);
  return isPriorityTopic ? location.queue : undefined;
}

/** @type {(s: State, group: string, jobs: Schemas['Message'][], names: Record<JobState, string>) => Promise<Element>} */
async function jobTable(s, group, jobs, names) {
  /** @param {string | undefined} value */
  const text = value => value && el('span', {class: 'text'}, value);
  const priorities = await Promise.all(jobs.map(priorityOf));
  const hasPriorities = priorities.some(priority => priority !== undefined);
  const heads = [tr('State'), tr('Tag'), tr('Keys'), tr('Topic'), ...hasPriorities ? [tr('Priority')] : [],
    tr('Stored'), tr('Body'), tr('Retries'), tr('Due'), tr('Last error'), ''];
  const rows = await Promise.all(jobs.map(async (job, i) => [
    job.state && names[job.state], text(job.tag), text(job.keys?.join(' ')), job.topic, ...hasPriorities ? [priorities[i]] : [],
    moment(job.storeTime), await details(s, job, false), job.retries ?? 0, moment(job.due), text(job.lastError),
    el('span', {class: 'actions'}, actionsOf(s, group, job)),
  ]));
  return el('div', {class: 'messages jobs', 'data-key': 'list'}, table(heads, rows, tr('None.'), jobs.map(job => `${job.state ?? ''} ${job.offsetId}`)));
}

/**
 * Shows one page of a selection. Without one it shows the first jobs of each state but dead letters, which have their own list.
 * @type {(s: State, group: string, list: Schemas['JobList'], selection: Selection, names: Record<JobState, string>) => Promise<Child>}
 */
async function jobList(s, group, {counts, jobs}, {state, key, pageInput, page}, names) {
  const listed = state ? [state] : states.filter(other => key !== '' || other !== 'dead');
  const selected = listed.flatMap(other => jobs.filter(job => job.state === other));
  const last = Math.max(0, Math.ceil(selected.length / pageRows) - 1);
  const at = Math.min(page, last);
  const limit = state ? maxListed : rowsPerState;
  const notes = key ? [jobs.length === maxListed && tr('Only the first {0} jobs of this key are listed.', count(maxListed))]
    : listed.map(other => counts[other] > limit && tr('{0}: the first {1} of {2}.', names[other], count(limit), count(counts[other])));
  return [
    el('p', {class: 'muted', 'data-key': 'notes'}, notes.filter(Boolean).join(' ')),
    el('div', {'data-key': 'pages'}, pager(pageInput, tr('Page {0}', at + 1), at > 0 && String(at - 1), at < last && String(at + 1))),
    await jobTable(s, group, selected.slice(at * pageRows, (at + 1) * pageRows), names),
  ];
}

/** @type {(s: State, g: Schemas['Group']) => Promise<Element>} */
export async function jobsView(s, g) {
  const pulls = g.queues.some(q => q.owners.length > 0); // with POP, members own no queues
  const names = {
    retrying: tr('Retrying'), running: pulls ? tr('Fetched') : tr('Running'), waiting: tr('Waiting'), scheduled: tr('Scheduled'), dead: tr('Dead letters'),
  };
  const selection = selectionOf(s, g.name);
  /** @type {Schemas['JobList'] | string} */
  const list = await /** @type {Promise<Schemas['JobList']>} */ (cached(`groups/${encodeURIComponent(g.name)}/jobs?${queryOf(selection)}`, maxAgeMs))
    .catch(reason);
  const failed = typeof list === 'string';
  /** @param {JobState} state */
  const countButton = state => el('button', {'data-choose': `job state ${g.name}`, value: state, 'aria-pressed': String(state === selection.state)},
    el('b', {}, count(failed ? null : list.counts[state])), names[state]);
  return el('div', {'data-key': 'jobs'}, el('h2', {}, tr('Jobs')),
    el('div', {class: 'row counts'}, states.map(countButton), filterField(s, tr('Key or message ID'), `job key ${g.name}`)),
    pulls && el('p', {class: 'muted'}, tr('This group pulls, so a fetched job may be running, waiting in its consumer, or just finished.')),
    failed ? el('p', {class: 'muted'}, list) : [warning(list.warning), await jobList(s, g.name, list, selection, names)]);
}
