// The charts of the last hour, and the events, on one axis of time.

import { hourMS, isOld, now, state } from './cluster.js';
import { h, patch, sign, svg } from './dom.js';
import { clock, count, latency, plural, short } from './format.js';
import { current, linkWith } from './route.js';

/** @typedef {import('./cluster.js').Point} Point */
/** @typedef {{from: number, to: number, width: number, x: (at: number) => number}} Axis */

/**
 * A time has no value while nothing happens. Where several points share a column, a rate shows
 * their mean, and a time the worst of them.
 * @type {Array<{title: string, hint: string, of: (p: Point) => number | undefined, isTime?: boolean}>}
 */
const series = [
  { title: 'Writes per second', hint: 'Commands that write, from the clients of all nodes', of: (p) => p.writes },
  { title: 'Reads per second', hint: 'Commands that read, from the clients of all nodes', of: (p) => p.reads },
  { title: 'Write time, p99', hint: 'From a request to its reply, at the slowest node', of: (p) => p.write_p99_us, isTime: true },
  { title: 'Sync time, mean', hint: 'One sync of the log, on the slowest disk', of: (p) => p.sync_us, isTime: true },
];

const ranges = { '1m': 60000, '5m': 300000, '15m': 900000, '1h': hourMS };
/** @type {Record<string, import('./dom.js').Tone>} */
const tones = { election: 'idle', trouble: 'bad', relief: 'good', info: 'idle' };
const height = 64;
// Points that are further apart are not joined: the node was not looking in between.
const gapMS = 6000;

export function newCharts() {
  const choice = h('div', { class: 'segments', role: 'group', 'aria-label': 'Time shown' });
  const moment = h('span', 'muted');
  const rows = h('div', { class: 'rows', tabindex: 0, role: 'group', 'aria-label': 'Charts. The arrow keys move through time.' });
  const events = h('ol', { class: 'events', tabindex: 0, 'aria-label': 'Events' });
  const outcomes = h('p', 'outcomes');
  const element = h('section', 'history figures',
    h('div', 'panel charts', h('div', 'title', h('h2', {}, 'Cluster'), moment, choice), rows),
    h('div', 'panel log', h('div', 'title', h('h2', {}, 'Events')), events, outcomes));
  let range = '';
  let pinned = 0; // the moment in the address
  let hovered = 0;
  /** @type {Axis} */
  let axis = { from: 0, to: 1, width: 1, x: () => 0 };

  const plot = () => (rows.querySelector('.plot') || rows).getBoundingClientRect();
  function draw() {
    const to = now();
    const oldest = Math.min(state.points.length > 0 ? state.points[0].at : to, pinned || to);
    const [name, span] = Object.entries(ranges).find(([key, ms]) => (range in ranges ? key === range : to - oldest <= ms)) || ['1h', hourMS];
    const { width } = plot();
    axis = { from: to - span, to, width, x: (at) => Math.round((at - to + span) / span * width * 10) / 10 };
    const points = state.points.filter((p) => p.at >= axis.from);
    const at = hovered || pinned;
    const point = nearest(points, at || (isOld() && state.latest ? state.latest.at : to));
    patch(choice, Object.keys(ranges).map((key) => h('a', { href: linkWith({ range: key }), 'aria-current': key === name && 'true' }, key.replace('m', ' min').replace('h', ' hour'))));
    patch(moment, at || isOld() ? `at ${clock(at || (state.latest ? state.latest.at : to))}` : 'now', point && remark(point), pinned > 0 && [' · ', h('a', { href: linkWith({ at: undefined }) }, 'back to now')]);
    patch(rows, series.map((s) => row(s, axis, points, point, at)), h('div', 'row axis', h('div'), ticks(axis)));
    patch(events, eventList(at));
    patch(outcomes, countOutcomes(points, name));
    if (Math.abs(plot().width - width) > 1) draw(); // the first drawing has only just made room for the labels
  }

  /** @param {MouseEvent} event */
  const timeAt = (event) => {
    const share = (event.clientX - plot().left) / axis.width;
    return share < 0 || share > 1 ? 0 : Math.round(axis.from + share * (axis.to - axis.from));
  };
  /** @param {number} at */
  const pin = (at) => location.replace(linkWith({ at: at ? String(Math.round(at)) : undefined }));
  /** @param {number} at */
  const hover = (at) => {
    hovered = at;
    draw();
  };
  rows.addEventListener('mousemove', (event) => hover(timeAt(event)));
  rows.addEventListener('mouseleave', () => hover(0));
  rows.addEventListener('click', (event) => pin(timeAt(event)));
  rows.addEventListener('keydown', (event) => {
    const step = { ArrowLeft: -1, ArrowRight: 1, Escape: 0 }[event.key];
    if (step === undefined || event.altKey || event.metaKey) return;
    event.preventDefault();
    hovered = 0;
    const at = (Number(current().params.at) || axis.to) + step * (axis.to - axis.from) / (event.shiftKey ? 15 : 150);
    pin(step === 0 || at >= axis.to ? 0 : Math.max(at, axis.from));
  });

  /** @param {import('./route.js').Params} params */
  const go = (params) => {
    range = Object.keys(ranges).find((key) => key === params.range) || '';
    pinned = /^\d{1,15}$/.test(params.at || '') ? Number(params.at) : 0;
  };
  return { element, draw, go };
}

/**
 * @param {Point[]} points
 * @param {number} at
 */
function nearest(points, at) {
  const near = points.filter((p) => Math.abs(p.at - at) <= gapMS);
  return near.sort((a, b) => Math.abs(a.at - at) - Math.abs(b.at - at))[0];
}

/** @param {Point} p */
function remark(p) {
  return [p.no_writes && ' · no writes possible', p.missing ? ` · without ${p.missing === 1 ? 'one node' : `${p.missing} nodes`}` : ''];
}

/**
 * @param {typeof series[0]} s
 * @param {Axis} axis
 * @param {Point[]} points
 * @param {Point | undefined} point the one whose value is shown
 * @param {number} at where the cursor is, or 0
 */
function row(s, axis, points, point, at) {
  const runs = columns(s, axis, points);
  const top = ceiling(Math.max(s.isTime ? 1000 : 10, ...runs.flat().map((c) => c.value)));
  /** @param {number} value */
  const y = (value) => (height - 0.5 - value / top * (height - 16)).toFixed(1);
  const lines = runs.map((run) => `M${run[0].x - 0.5} ${y(run[0].value)}${run.map((c) => `L${c.x} ${y(c.value)}`).join('')}`);
  const areas = runs.map((run, i) => `${lines[i]}V${height}H${run[0].x - 0.5}Z`);
  const value = point && s.of(point);
  /** @type {(kind: string, x: number) => SVGElement} */
  const upright = (kind, x) => svg('line', { class: kind, x1: x, x2: x, y1: 0, y2: height });
  return h('div', 'row',
    h('div', { class: 'reading', title: s.hint }, h('span', 'muted', s.title), h('strong', {}, value === undefined ? '–' : (s.isTime ? latency : count)(value))),
    svg('svg', { class: 'plot', height, 'aria-hidden': 'true' },
      svg('path', { class: 'outage', d: outages(axis, points) }),
      svg('line', { class: 'grid', x1: 0, x2: '100%', y1: y(top), y2: y(top) }),
      svg('path', { class: 'area', d: areas.join('') }), svg('path', { class: 'line', d: lines.join('') }),
      svg('text', { x: 0, y: 11 }, s.isTime ? latency(top).replace(/\.0+ |(\.\d)0 /, '$1 ') : short(top)),
      state.events.filter((e) => e.at >= axis.from && e.kind !== 'info').map((e) => upright(`mark ${e.kind}`, axis.x(e.at))),
      at > 0 && upright('cursor', axis.x(at))));
}

/**
 * Returns the unbroken runs of a series, with one value for each column of two pixels. Columns
 * begin at fixed times, so that their values stay the same while the chart moves.
 * @param {typeof series[0]} s
 * @param {Axis} axis
 * @param {Point[]} points
 */
function columns(s, axis, points) {
  const columnMS = Math.ceil((axis.to - axis.from) / Math.max(axis.width, 1) * 2 / 1000) * 1000;
  /** @type {{x: number, value: number, n: number}[][]} */
  const runs = [];
  let last = -Infinity;
  for (const p of points) {
    const value = s.of(p);
    if (value === undefined) continue;
    if (p.at - last > Math.max(gapMS, 2 * columnMS)) runs.push([]);
    const run = runs[runs.length - 1];
    const column = run[run.length - 1];
    if (column && Math.floor(p.at / columnMS) === Math.floor(last / columnMS)) {
      column.value = s.isTime ? Math.max(column.value, value) : column.value + (value - column.value) / ++column.n;
    } else {
      run.push({ x: axis.x(p.at), value, n: 1 });
    }
    last = p.at;
  }
  return runs;
}

/**
 * Returns the next round number.
 * @param {number} n
 */
function ceiling(n) {
  const unit = 10 ** Math.floor(Math.log10(n));
  return unit * ([1, 1.5, 2, 3, 4, 5, 6, 8].find((step) => step * unit >= n) || 10);
}

/**
 * Returns the outline of the times without writes.
 * @param {Axis} axis
 * @param {Point[]} points
 */
function outages(axis, points) {
  return points.map((p, i) => {
    const until = i + 1 < points.length ? Math.min(points[i + 1].at, p.at + gapMS) : p.at + 1000;
    return p.no_writes ? `M${axis.x(p.at)} 0H${Math.max(axis.x(until), axis.x(p.at) + 1)}V${height}H${axis.x(p.at)}Z` : '';
  }).join('');
}

/**
 * Returns the axis: a dot for each event, and the times of day.
 * @param {Axis} axis
 */
function ticks(axis) {
  const step = 1000 * ([10, 15, 30, 60, 120, 300, 600, 900].find((s) => axis.x(axis.from + s * 1000) >= 80) || 1200);
  const labels = [];
  for (let at = Math.ceil(axis.from / step) * step; at < axis.to; at += step) {
    if (axis.x(at) > 24 && axis.x(at) < axis.width - 16) labels.push(svg('text', { x: axis.x(at), y: 26, 'text-anchor': 'middle' }, clock(at).slice(0, step < 60000 ? 8 : 5)));
  }
  return svg('svg', { class: 'plot', height: 30, 'aria-hidden': 'true' }, labels,
    state.events.filter((e) => e.at >= axis.from).map((e) => svg('circle', { class: e.kind, cx: axis.x(e.at), cy: 7, r: 3.5 }, svg('title', {}, `${clock(e.at)} ${e.text}`))));
}

/** @param {number} at where the cursor is */
function eventList(at) {
  if (state.events.length === 0) return h('li', 'muted', 'Nothing has happened in the last hour.');
  return state.events.slice().reverse().map((e) => h('li', {}, h('a', { href: linkWith({ at: String(e.at) }), 'aria-current': Math.abs(e.at - at) < 1500 && 'true' },
    h('time', {}, clock(e.at)), e.kind === 'election' ? h('span', 'sign election') : sign(tones[e.kind]), h('span', {}, e.text))));
}

/**
 * @param {Point[]} points
 * @param {string} range
 */
function countOutcomes(points, range) {
  const refused = points.reduce((sum, p) => sum + (p.refused || 0), 0);
  const unknown = points.reduce((sum, p) => sum + (p.unknown || 0), 0);
  const period = { '1m': 'minute', '1h': 'hour' }[range] || range.replace('m', ' minutes');
  if (refused + unknown === 0) return `No command was refused in the last ${period}.`;
  return [
    `In the last ${period}, the cluster refused `, h('strong', {}, plural(refused, 'command')), ', and left the outcome of ', h('strong', {}, plural(unknown, 'write')), ' unknown.',
  ];
}
