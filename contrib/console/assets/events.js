// Events as a list of sentences.

import {call} from './api.js';
import {clock, count, el, shortName} from './dom.js';
import {tr} from './language.js';

/** @import {Schemas} from './api.js' */
/** @import {State} from './console.js' */

/**
 * Returns an event's text with clients named as in the picture, unless two would then look alike.
 * @param {Schemas['Event']} e
 */
export function sentence(e) {
  if (e.type === 'ChaosInjected') return e.text; // it quotes a key or body, which may look like a client ID
  const clientId = /[^\s@(（，、：]+@[^\s,，、。）]+/g, ids = new Set(e.text.match(clientId));
  return new Set([...ids].map(shortName)).size < ids.size ? e.text : e.text.replace(clientId, shortName);
}

/** @param {Schemas['Event']} e */
function repetition(e) {
  const others = e.otherNodes ?? [], names = others.length > 3 ? tr('{0} other nodes', count(others.length)) : others.join(', ');
  const until = clock(e.lastTime ?? e.time);
  const repeats = e.repeats === 1 ? tr('Repeated once, until {0}.', until) : tr('Repeated {0} times, until {1}.', count(e.repeats ?? 0), until);
  return [names && tr('Also reported by {0}.', names), e.repeats && repeats].filter(Boolean).join(' ');
}

/**
 * Lists events, the newest first.
 * @param {Schemas['Event'][]} events
 * @param {string} empty
 */
export function eventList(events, empty = tr('No events.')) {
  if (events.length === 0) return el('p', {class: 'muted'}, empty);
  return el('ol', {class: 'card events'}, events.toReversed().map(e => el('li', {},
    el('time', {class: 'muted'}, clock(e.time)),
    el('span', {class: 'text'}, sentence(e), ' ', el('span', {class: 'muted'}, repetition(e))),
    el('span', {class: 'badge'}, e.type))));
}

/** @param {State} s */
export async function eventsPage(s) {
  const {text = '', view = 'main'} = s.inputs;
  /** @type {Schemas['EventList']} */
  const {events} = await call(`events?${new URLSearchParams({text, view, last: '300'}).toString()}`);
  const views = Object.entries({main: tr('the main events'), merged: tr('also the details'), all: tr('every report of every node')});
  return [
    el('h2', {}, tr('Events')),
    el('div', {class: 'row filters'},
      el('label', {}, tr('Containing'), el('input', {'data-input': 'text', type: 'search', value: text, placeholder: tr('broker-a lease')})),
      el('label', {}, tr('Show'), el('select', {'data-input': 'view'}, views.map(([value, label]) => el('option', {value, selected: value === view}, label))))),
    eventList(events, text ? tr('No event matches.') : undefined),
  ];
}
