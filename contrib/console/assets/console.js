// Polls the API, draws the current page and submits its forms.

import {call, forget} from './api.js';
import {byId, el, patch, reason} from './dom.js';
import {confirmed, forms} from './forms.js';
import {History} from './history.js';
import {tr, translatePage} from './language.js';
import {fitEvents} from './lessons.js';
import {drawTraffic} from './picture.js';
import {visible} from './text.js';
import {pages} from './views.js';

/** @import {Schemas} from './api.js' */

/**
 * @typedef {object} State
 * @property {Schemas['Overview']} now
 * @property {History} history
 * @property {Schemas['Event'][]} events the main ones, oldest first
 * @property {Record<string, string | undefined>} inputs the values of data-input fields and data-choose buttons
 * @property {Set<string>} opened the data-opens of the details that are open
 */

const pollMs = 1000;
/** @type {Omit<State, 'now'> & Partial<State>} */
const state = {history: new History(`history ${location.pathname}`), events: [], inputs: {}, opened: new Set()};

/** @type {(id: string, text: string, bad?: boolean) => void} */
function show(id, text, bad = true) {
  Object.assign(byId(id), {textContent: visible(text), hidden: !text}).classList.toggle('bad', bad);
}

function address() {
  const [page = '', name = ''] = location.hash.slice(1).split('/');
  return {page: Object.hasOwn(pages, page) ? page : 'overview', name: new URLSearchParams(`n=${name}`).get('n') ?? ''};
}

/** @param {Element | null} former had the focus before it was moved or removed */
function restoreFocus(former) {
  const lost = document.activeElement === document.body || !document.activeElement?.checkVisibility();
  if (lost && former instanceof HTMLElement && former !== document.body) (former.isConnected ? former : byId('view')).focus({preventScroll: true});
}

let drawn = ''; // the address that the view shows
let started = 0, finished = 0; // count the calls of draw, so that a slow one cannot undo a later one

async function draw() {
  const {now} = state, hash = location.hash, {page, name} = address();
  if (!now) return;
  const builtInName = now.demo ? tr('Demo') : tr('Lesson');
  byId('cluster').textContent = now.lessons ? builtInName : now.cluster;
  byId('lessons-link').hidden = !now.lessons;
  byId('mode').textContent = now.allowChanges ? tr('changes allowed') : tr('read-only');
  show('chaos', now.chaos === 'off' ? '' : tr('Chaos is on, with the setting {0}. The events list the injected faults.', now.chaos), false);
  patch(byId('topic-names'), now.topics.filter(t => !t.system).map(t => el('option', {value: t.name})));
  for (const a of document.querySelectorAll('nav a')) a.ariaCurrent = a.getAttribute('href') === `#${page}` ? 'page' : null;
  for (const form of document.forms) {
    const on = form.dataset.page;
    if (on) form.hidden = ![page, name && `${page}/`].includes(on) || ('changes' in form.dataset && !now.allowChanges);
  }
  const view = byId('view'), turn = ++started;
  if (drawn !== hash) {
    if (view.contains(document.activeElement)) view.focus({preventScroll: true});
    view.replaceChildren(el('p', {class: 'muted loading'}, tr('Loading…')));
    state.opened.clear();
  }
  drawn = hash;
  let content;
  try {
    content = await pages[page]?.({...state, now}, name);
  } catch (e) {
    content = el('p', {class: 'banner bad'}, reason(e));
  }
  if (hash !== location.hash || turn < finished) return;
  finished = turn;
  const focused = document.activeElement;
  patch(view, [...el('div', {}, content).childNodes]);
  restoreFocus(focused);
  drawTraffic();
  fitEvents();
}

/** @param {boolean} sample whether the charts get a point */
async function refresh(sample) {
  try {
    /** @type {[Schemas['Overview'], Schemas['EventList']]} */
    const responses = await Promise.all([call('overview'), call('events?view=main&last=100')]);
    const [now, {events}] = responses;
    Object.assign(state, {now, events});
    if (sample) state.history.add(now);
    show('problem', '');
  } catch (e) {
    show('problem', reason(e));
    document.querySelector('.loading')?.remove();
    return;
  }
  await draw();
}

let noticeTimer = 0;

/**
 * Runs what a button started, and reports its result.
 * @param {HTMLButtonElement} button
 * @param {() => string | Promise<string>} work
 */
async function perform(button, work) {
  if (button.ariaBusy) return;
  const focused = document.activeElement;
  button.ariaBusy = 'true'; // disabling it would drop the keyboard's focus
  clearTimeout(noticeTimer);
  try {
    const notice = await work();
    show('notice', notice, false);
    noticeTimer = setTimeout(() => show('notice', ''), Math.max(4000, 80 * notice.length));
  } catch (e) {
    show('notice', reason(e));
  }
  button.ariaBusy = null;
  restoreFocus(focused);
  forget();
  await refresh(false);
}

/**
 * Returns a form's values. With data-diff it omits those that the user has left unchanged.
 * @param {HTMLFormElement} form
 */
function fieldsOf(form) {
  /** @type {Record<string, string>} */
  const fields = {};
  for (const e of form.querySelectorAll('[name]')) {
    if (!(e instanceof HTMLInputElement || e instanceof HTMLTextAreaElement || e instanceof HTMLSelectElement)) continue;
    const unchanged = e instanceof HTMLSelectElement ? e.selectedOptions[0]?.defaultSelected : e.value === e.defaultValue;
    if (!unchanged || !form.hasAttribute('data-diff')) fields[e.name] = e.value;
  }
  return fields;
}

document.addEventListener('submit', event => {
  event.preventDefault();
  const form = event.target; // its inputs hide its own properties, such as id
  if (!(form instanceof HTMLFormElement)) return;
  const button = form.querySelector('button'), submit = forms[form.getAttribute('id') ?? ''];
  if (!button || !submit) return;
  void perform(button, async () => {
    const notice = await submit(fieldsOf(form), address().name, state);
    if (notice && form.hasAttribute('data-diff')) form.reset(); // it follows the settings again
    return notice;
  });
});

document.addEventListener('click', ({target}) => {
  if (!(target instanceof HTMLButtonElement)) return;
  target.closest('dialog')?.close(target.value);
  const {post, body = '{}', choose, done = '', confirm: question} = target.dataset, label = target.textContent;
  if (post) {
    /** @type {unknown} */
    const request = JSON.parse(body);
    void perform(target, async () => {
      if (question && !await confirmed(label, question)) return '';
      await call(post, /** @type {object} */ (request));
      return done;
    });
  }
  if (choose) {
    state.inputs[choose] = state.inputs[choose] === target.value ? undefined : target.value;
    void draw();
  }
});

document.addEventListener('toggle', ({target}) => {
  if (!(target instanceof HTMLDetailsElement) || !target.dataset.opens) return;
  state.opened[target.open ? 'add' : 'delete'](target.dataset.opens);
  void draw();
}, true); // the event does not bubble

document.addEventListener('input', ({target}) => {
  if ((target instanceof HTMLInputElement || target instanceof HTMLSelectElement) && target.dataset.input) {
    state.inputs[target.dataset.input] = target.value;
    void draw();
  }
});

addEventListener('resize', drawTraffic);
addEventListener('resize', fitEvents);

function navigate() {
  if (location.hash.startsWith('#token=')) {
    sessionStorage.setItem('token', new URLSearchParams(location.hash.slice(1).replaceAll('+', '%2B')).get('token') ?? '');
    history.replaceState(null, '', location.pathname);
  }
  show('notice', '');
  forget();
  const {page, name} = address(), search = document.forms.namedItem('search'), topic = search?.querySelector('input');
  if (page === 'messages' && name && search && topic) {
    search.reset();
    topic.value = name;
    search.requestSubmit();
  }
  void draw();
}

translatePage();
addEventListener('hashchange', navigate);
navigate();
for (;;) {
  await Promise.all([refresh(true), new Promise(resolve => setTimeout(resolve, pollMs))]);
}
