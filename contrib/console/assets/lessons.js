// The guided lessons of the demo. A lesson's cluster has this same page below lessons/<run>/.

import {call} from './api.js';
import {chart} from './charts.js';
import {count, el, table, warning} from './dom.js';
import {eventList} from './events.js';
import {tr} from './language.js';
import {picture} from './picture.js';

/** @import {Schemas} from './api.js' */
/** @import {State} from './console.js' */

/** @type {[keyof Schemas['LessonCounts'], string, string][]} */
const counters = [
  ['sent', tr('sent'), tr('acknowledged by a broker')],
  ['delivered', tr('delivered'), tr('finished by a handler at least once')],
  ['waiting', tr('waiting'), tr('sent, but not yet delivered')],
  ['duplicated', tr('duplicated'), tr('deliveries after the first')],
  ['lost', tr('lost'), tr('sent, but never delivered, although the consumers have read all that the brokers have')],
  ['failed', tr('failed sends'), tr('the producer got an error; the message may still have been stored')],
];

let root = './'; // of the demo's own console
let busy = false, problem = '';

/**
 * A button that posts to an API path. It is never disabled, which would drop the keyboard's focus.
 * @type {(s: State, label: string, path: string, kind?: string, waits?: boolean) => Element | false}
 */
const button = (s, label, path, kind, waits = false) =>
  s.now.allowChanges && el('button', {class: kind, 'data-lesson': path, 'aria-disabled': String(waits || busy)}, label);

/** @param {string} path */
async function post(path) {
  busy = true;
  problem = '';
  try {
    /** @type {Partial<Schemas['LessonRun']>} */
    const {id} = await call(path, {});
    if (!id) location.assign(`${root}#lessons`);
    else if (path.endsWith('/start')) location.assign(`${root}lessons/${id}/#lessons`);
  } catch (e) {
    problem = e instanceof Error ? e.message : String(e);
  }
  busy = false;
}

document.addEventListener('click', ({target}) => {
  if (!(target instanceof HTMLElement) || !target.dataset.lesson || target.ariaDisabled === 'true') return;
  target.ariaDisabled = 'true';
  void post(target.dataset.lesson);
});

/** @type {(s: State, list: Schemas['LessonList']) => import('./dom.js').Child} */
function catalogue(s, {lessons, run}) {
  return [
    el('h2', {}, tr('Lessons')),
    el('p', {class: 'muted'}, tr('Each lesson takes a few steps on a real cluster of its own, with shortened timeouts. One runs at a time.'),
      !s.now.allowChanges && [' ', tr('This console is read-only, so it cannot start one.')]),
    el('div', {class: 'lessons'}, lessons.map(l => el('section', {class: 'card', 'data-key': l.id},
      el('h2', {}, l.title), el('p', {}, l.about),
      el('div', {class: 'row'}, button(s, tr('Start'), `lessons/${l.id}/start`, 'primary'),
        run?.lesson.id === l.id && el('a', {href: `${root}lessons/${run.id}/#lessons`}, tr('Continue')))))),
  ];
}

/** @type {(s: State, run: Schemas['LessonRun'], lessons: Schemas['Lesson'][]) => Element} */
function stepCard(s, run, lessons) {
  const i = run.steps.findIndex(step => step.state !== 'done'), step = run.steps[i];
  /** @type {(title: string, text: string, control: import('./dom.js').Child) => Element} */
  const card = (title, text, control) => el('section', {class: 'card step'}, el('h3', {}, title), el('p', {}, text), control);
  if (!step) {
    const next = lessons[lessons.findIndex(l => l.id === run.lesson.id) + 1];
    return card(tr('Lesson complete'), run.lesson.conclusion,
      next ? button(s, tr('Next lesson: {0}', next.title), `lessons/${next.id}/start`, 'primary')
        : button(s, tr('Back to the lessons'), `lesson-runs/${run.id}/stop`, 'primary'));
  }
  const title = tr('Step {0} of {1}: {2}', count(i + 1), count(run.steps.length), step.title), running = step.state === 'running';
  if (step.state === 'failed') return card(title, tr('This step could not finish: {0}.', step.result ?? ''),
    button(s, tr('Restart the lesson'), `lessons/${run.lesson.id}/start`, 'primary'));
  return card(title, step.watch, button(s, running ? tr('Running…') : step.button, `lesson-runs/${run.id}/steps/${count(i + 1)}`, 'primary', running));
}

/** Hides the events that a lesson's list has no room for, so that none is cut. */
export function fitEvents() {
  const end = document.querySelector('.latest')?.getBoundingClientRect().bottom ?? 0;
  const items = [...document.querySelectorAll('.latest li')];
  for (const item of items) item.removeAttribute('hidden');
  const overflowing = items.filter(item => item.getBoundingClientRect().bottom > end);
  for (const item of overflowing) item.setAttribute('hidden', '');
}

/** @param {State} s */
export async function lessonsPage(s) {
  if (!s.now.lessons) return el('p', {class: 'muted'}, tr('Only the demo has lessons: run pocketmq demo.'));
  /** @type {Schemas['LessonList']} */
  const list = await call('lessons');
  root = list.inside ? '../../' : './';
  const {run} = list, problems = el('div', {role: 'alert'}, warning(problem));
  if (!run || !list.inside) return [problems, catalogue(s, list)];
  const last = run.steps.findLast(step => step.state === 'done');
  const isComplete = last === run.steps.at(-1);
  return [
    problems,
    el('div', {class: 'row lesson-title'}, el('h2', {}, run.lesson.title),
      el('span', {class: 'behind grow'}, run.changed && tr('You have changed this cluster yourself, so results may differ from the explanations.')),
      el('a', {href: `${root}#lessons`}, tr('All lessons')), button(s, tr('Restart lesson'), `lessons/${run.lesson.id}/start`),
        button(s, tr('End lesson'), `lesson-runs/${run.id}/stop`)),
    el('div', {class: 'lesson', 'data-chart': run.lesson.chart},
      el('section', {class: 'card result', role: 'status'}, el('h3', {}, last ? tr('What happened: {0}', last.title) : tr('In this lesson')),
        el('p', {}, last?.result ?? run.lesson.about)),
      stepCard(s, run, list.lessons),
      el('dl', {class: 'card counts'}, counters.map(([key, label, meaning]) =>
        el('div', {class: run.counts[key] > 0 && key, 'data-count': key, title: meaning}, el('dt', {}, label), el('dd', {}, count(run.counts[key])))))),
    await picture(s, run.hanging, isComplete),
    el('div', {class: 'lesson evidence'},
      run.lesson.chart === 'lag' ? chart(tr('Lag in messages'), s.history.lines('lag'), s.events)
        : chart(tr('Stored per second, by broker group'), s.history.lines('sent'), s.events),
      el('div', {class: 'figures'}, table([tr('Step'), ...run.columns], run.steps.flatMap(step => (step.figures ? [[step.title, ...step.figures]] : [])),
        tr('The figures of each step will appear here.'))),
      el('div', {class: 'latest', role: 'region', 'aria-label': tr('Latest events')}, eventList(s.events.slice(-12)))),
  ];
}
