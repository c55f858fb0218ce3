// Builders of elements. Strings become text nodes and are never parsed as markup.

const svgTags = new Set(['svg', 'path', 'line', 'text']);

export function el(tag, attributes, ...children) {
  const e = svgTags.has(tag) ? document.createElementNS('http://www.w3.org/2000/svg', tag) : document.createElement(tag);
  for (const [name, value] of Object.entries(attributes ?? {})) {
    if (value != null && value !== false) e.setAttribute(name, value);
  }
  e.append(...children.flat(Infinity).filter(c => c != null && c !== false && c !== ''));
  return e;
}

// patch gives target these children. It keeps the nodes that it can, so that focus,
// selection and open details survive a refresh.
export function patch(target, children) {
  children.forEach((next, i) => {
    const old = target.childNodes[i];
    if (!old) {
      target.append(next);
    } else if (old.nodeName !== next.nodeName || old.dataset?.key !== next.dataset?.key) {
      old.replaceWith(next);
    } else if (old.nodeType === Node.TEXT_NODE) {
      if (old.data !== next.data) old.data = next.data;
    } else {
      for (const name of old.getAttributeNames()) {
        if (name !== 'open' && !next.hasAttribute(name)) old.removeAttribute(name);
      }
      for (const {name, value} of next.attributes) {
        if (old.getAttribute(name) !== value) old.setAttribute(name, value);
      }
      patch(old, [...next.childNodes]);
    }
  });
  while (target.childNodes.length > children.length) target.lastChild.remove();
}

export const count = n => (n === null ? 'unknown' : Math.round(n).toLocaleString('en'));
export const clock = t => new Date(t).toLocaleTimeString('sv');
export const moment = t => (t ? new Date(t).toLocaleString('sv') : '');

// table aligns numbers to the right. null is an unknown number.
export function table(heads, rows, empty) {
  if (rows.length === 0) return el('p', {class: 'muted'}, empty);
  const numeric = cell => typeof cell === 'number' || cell === null, align = cell => ({class: numeric(cell) && 'number'});
  return el('div', {class: 'card scroll'}, el('table', {},
    el('thead', {}, el('tr', {}, heads.map((head, i) => el('th', align(rows[0][i]), head)))),
    el('tbody', {}, rows.map(row => el('tr', {}, row.map(cell => el('td', align(cell), numeric(cell) ? count(cell) : cell)))))));
}

export const colors = 6;

// chart draws lines of [time, value] points. It shows the six highest. A null value is a gap.
export function chart(title, lines) {
  const peak = line => Math.max(0, ...line.points.map(p => p[1]));
  const shown = lines.toSorted((a, b) => peak(b) - peak(a)).slice(0, colors);
  lines = lines.filter(line => shown.includes(line));
  const times = lines.flatMap(line => line.points.map(p => p[0]));
  const end = times.length ? Math.max(...times) : Date.now(), start = Math.min(end - 30000, ...times);
  const high = Math.max(2, ...lines.map(peak)), unit = 10 ** Math.floor(Math.log10(high));
  const top = [1, 2, 4, 6, 8, 10].find(n => n * unit >= high) * unit;
  const x = t => (44 + (t - start) / (end - start) * 350).toFixed(1), y = v => (110 - v / top * 102).toFixed(1);
  const segment = ([t, v], i, points) => (v === null ? '' : `${points[i - 1]?.[1] == null ? 'M' : 'L'}${x(t)} ${y(v)}`);
  return el('figure', {class: 'card'},
    el('figcaption', {}, title),
    el('svg', {viewBox: '0 0 400 128', role: 'img', 'aria-label': title},
      [0, top / 2, top].map(v => [
        el('line', {x1: 44, x2: 394, y1: y(v), y2: y(v)}),
        el('text', {x: 38, y: y(v), dy: 3, 'text-anchor': 'end'}, v.toLocaleString('en', {notation: 'compact'})),
      ]),
      el('text', {x: 44, y: 125}, clock(start)),
      el('text', {x: 394, y: 125, 'text-anchor': 'end'}, clock(end)),
      lines.map((line, i) => el('path', {class: `c${i}`, d: line.points.map(segment).join('')}))),
    el('div', {class: 'row'}, lines.map((line, i) => el('span', {class: `legend c${i}`}, line.name, ' ', el('b', {}, count(line.points.length ? line.points.at(-1)[1] : 0))))));
}
