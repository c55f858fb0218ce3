// Builders of elements. Strings become text nodes and are never parsed as markup.

import {tr} from './language.js';
import {visible} from './text.js';

const svgTags = new Set(['svg', 'g', 'title', 'path', 'line', 'circle', 'text']);

/** @typedef {Node | string | number | false | null | undefined | Children} Child */
/** @typedef {Child[]} Children */

/**
 * @param {string} tag
 * @param {Record<string, string | number | boolean | null | undefined>} attributes
 * @param {...Child} children
 * @returns {Element}
 */
export function el(tag, attributes, ...children) {
  const e = svgTags.has(tag) ? document.createElementNS('http://www.w3.org/2000/svg', tag) : document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (value != null && value !== false) e.setAttribute(name, String(value));
  }
  /** @param {Child} child */
  const append = child => {
    if (Array.isArray(child)) child.forEach(append);
    else if (child || child === 0) e.append(child instanceof Node ? child : visible(String(child)));
  };
  append(children);
  return e;
}

/**
 * Gives target these children. It keeps the nodes that it can, so that focus, selection and
 * open details survive a refresh. An element with data-key is kept wherever it moves.
 * @param {Element} target
 * @param {Node[]} children
 */
export function patch(target, children) {
  /** @param {Node | undefined} node */
  const keyOf = node => (node instanceof Element ? node.getAttribute('data-key') : null);
  const wanted = new Set(children.map(keyOf));
  for (const old of [...target.children]) if (keyOf(old) !== null && !wanted.has(keyOf(old))) old.remove();
  children.forEach((next, i) => {
    const key = keyOf(next), here = target.childNodes[i];
    let old = here;
    if (here && keyOf(here) !== key) {
      old = key === null ? undefined : [...target.childNodes].slice(i).find(node => keyOf(node) === key);
      // Moving an element would end its focus and scroll position, so what precedes it gives way.
      while (old && target.childNodes[i] !== old) target.append(target.childNodes[i] ?? '');
    }
    if (!old) {
      target.insertBefore(next, here ?? null);
    } else if (old instanceof Text && next instanceof Text) {
      if (old.data !== next.data) old.data = next.data;
    } else if (old instanceof Element && next instanceof Element && old.nodeName === next.nodeName) {
      for (const name of old.getAttributeNames()) {
        const isState = name === 'open' || name === 'aria-busy';
        if (!isState && !next.hasAttribute(name)) old.removeAttribute(name);
      }
      for (const {name, value} of next.attributes) {
        if (old.getAttribute(name) !== value) old.setAttribute(name, value);
      }
      if (!next.hasAttribute('data-drawn')) patch(old, [...next.childNodes]); // else its owner patches it
    } else {
      old.replaceWith(next);
    }
  });
  while (target.childNodes.length > children.length) target.lastChild?.remove();
}

/**
 * Returns an element of index.html.
 * @param {string} id
 */
export function byId(id) {
  const e = document.getElementById(id);
  if (!e) throw new Error(`The page has no element ${id}.`);
  return e;
}

/** Is shown as "none" where a number is expected. */
export const noNumber = NaN;
/** @param {number | null} n */
export const count = n => (n === null ? tr('unknown') : Number.isNaN(n) ? tr('none') : Math.round(n).toLocaleString('en'));
/** @param {number} bytes */
export function byteSize(bytes) {
  const units = ['KiB', 'MiB', 'GiB', 'TiB'];
  const power = Math.min(Math.floor(Math.log2(bytes) / 10), units.length);
  const unit = units[power - 1];
  return unit ? `${(bytes / 1024 ** power).toFixed(1)} ${unit}` : `${bytes} B`;
}
/** @param {string | number} t */
export const clock = t => new Date(t).toLocaleTimeString('sv');
/** @param {string | undefined} t */
export const moment = t => (t ? new Date(t).toLocaleString('sv') : '');
/** @param {string} clientId */
export const shortName = clientId => clientId.slice(clientId.indexOf('@') + 1);
/** @param {unknown} error */
export const reason = error => (error instanceof Error ? error.message : String(error));

/**
 * Aligns numbers to the right. null is an unknown number.
 * @param {string[]} heads
 * @param {Child[][]} rows
 * @param {string} empty
 * @param {string[]} [keys] of the rows
 */
export function table(heads, rows, empty, keys) {
  if (rows.length === 0) return el('p', {class: 'muted'}, empty);
  /** @param {Child} cell */
  const numeric = cell => typeof cell === 'number' || cell === null;
  return el('div', {class: 'card scroll'}, el('table', {},
    el('thead', {}, el('tr', {}, heads.map((head, i) => el('th', {class: numeric(rows[0]?.[i]) && 'number'}, head)))),
    el('tbody', {}, rows.map((row, i) => el('tr', {'data-key': keys?.[i]},
      row.map((cell, j) => el('td', {class: numeric(cell) && 'number', 'data-head': heads[j]}, numeric(cell) ? count(cell) : cell)))))));
}

export const colors = 6;

/** @type {(page: string, name: string, text?: string) => Element} */
export const link = (page, name, text = name) => el('a', {href: `#${page}/${encodeURIComponent(name)}`}, text);
/** @type {(text: string, kind?: string) => Element} */
export const badge = (text, kind) => el('span', {class: `badge ${kind ?? ''}`}, text);
/** @param {string | undefined} text */
export const warning = text => text && el('p', {class: 'banner bad'}, text);
/** @param {{broker: string, queue: number}} q */
export const queueName = q => `${q.broker}:${q.queue < 0 ? 'lite' : q.queue}`;

/** @type {(s: import('./console.js').State, label: string, name: string) => Element} */
export const filterField = (s, label, name) => el('label', {}, label,
  el('input', {'data-input': name, type: 'search', value: s.inputs[name] ?? '', autocomplete: 'off'}));

/**
 * @typedef {object} Action
 * @property {string} done the notice after it
 * @property {object} [body]
 * @property {string | false} [question] to ask first
 * @property {string} [key] shared with the button that replaces it, which keeps the focus
 */

/**
 * Returns a button that posts to an API path, if the console allows changes.
 * @type {(s: import('./console.js').State, label: string, path: string, a: Action) => Element | false}
 */
export const action = (s, label, path, {done, body, question, key = label}) =>
  s.now.allowChanges && el('button',
    {'data-key': key, 'data-post': path, 'data-done': done, 'data-body': body && JSON.stringify(body), 'data-confirm': question}, label);
