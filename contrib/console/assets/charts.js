// Line charts, with a mark for each event.

import {clock, colors, count, el} from './dom.js';
import {sentence} from './events.js';
import {peak} from './history.js';
import {tr} from './language.js';

/** @import {Schemas} from './api.js' */
/** @import {Line, Point} from './history.js' */

/** The events that explain a bend in a line. */
const marked = new Set(['Action', 'AvoidanceEnded', 'BrokerAvoided', 'BrokerExpired', 'ElectionStarted', 'Elected',
  'UncleanElection', 'MemberJoined', 'MemberLeft', 'OffsetJumped', 'StoreFenced', 'StoreRepaired', 'UnconsumedDeleted']);

/**
 * Draws the six highest lines.
 * @param {string} title
 * @param {Line[]} all
 * @param {Schemas['Event'][]} events
 */
export function chart(title, all, events) {
  const highest = new Set(all.map(line => ({line, peak: peak(line)})).sort((a, b) => b.peak - a.peak).slice(0, colors).map(({line}) => line));
  const lines = all.filter(line => highest.has(line)), times = lines.flatMap(line => line.points.map(([time]) => time));
  const end = times.length ? Math.max(...times) : Date.now(), start = Math.min(end - 30000, ...times);
  const high = Math.max(2, ...lines.map(peak)), unit = 10 ** Math.floor(Math.log10(high));
  const top = ([1, 2, 4, 6, 8].find(n => n * unit >= high) ?? 10) * unit;
  /** @param {number} time */
  const x = time => (44 + (Math.min(time, end) - start) / (end - start) * 350).toFixed(1);
  /** @param {number} value */
  const y = value => (110 - value / top * 98).toFixed(1);
  /** @type {(point: Point, i: number, points: Point[]) => string} */
  const segment = ([time, value], i, points) => (value === null ? '' : `${(points[i - 1]?.[1] ?? null) === null ? 'M' : 'L'}${x(time)} ${y(value)}`);
  const marks = Map.groupBy(events.filter(e => marked.has(e.type) && Date.parse(e.time) >= start), e => Math.round(Number(x(Date.parse(e.time))) / 4) * 4);
  return el('figure', {class: 'card chart'},
    el('figcaption', {}, title),
    el('svg', {viewBox: '0 0 400 128', role: 'img', 'aria-label': title},
      [0, top / 2, top].map(value => [
        el('line', {x1: 44, x2: 394, y1: y(value), y2: y(value)}),
        el('text', {x: 38, y: y(value), dy: 3, 'text-anchor': 'end'}, value.toLocaleString('en', {notation: 'compact'})),
      ]),
      el('text', {x: 44, y: 125}, clock(start)),
      el('text', {x: 394, y: 125, 'text-anchor': 'end'}, clock(end)),
      lines.map((line, i) => el('path', {class: `c${i}`, d: line.points.map(segment).join('')})),
      [...marks].map(([at, here]) => el('g', {class: 'mark'},
        el('title', {}, here.slice(0, 8).map(e => `${clock(e.time)} ${sentence(e)}`).join('\n')),
        el('line', {x1: at, x2: at, y1: 6, y2: 110}), el('circle', {cx: at, cy: 5, r: 3.5})))),
    el('div', {class: 'row'},
      lines.map((line, i) => el('span', {class: `legend c${i}`}, line.name, ' ',
        el('b', {}, count(line.points.at(-1)?.[1] ?? (line.points.length ? null : 0))))),
      all.length > lines.length && el('span', {class: 'muted'}, tr('the highest of {0}', count(all.length)))));
}
