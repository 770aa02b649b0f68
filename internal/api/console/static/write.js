// "Follow one write": one real SET, and the times that the nodes have measured for it.

import { Failure, call, explain, json, must, send, session, uncertain } from './api.js';
import { fromTyped, show } from './bytes.js';
import { fill, h, notice, svg } from './dom.js';
import { count, latency, list } from './format.js';
import { link } from './route.js';

/**
 * @typedef {{kind: 'queue' | 'append' | 'sync' | 'store' | 'replicate', node: string, voter: boolean, begin_us: number, end_us: number, disk_us?: number}} Step
 * @typedef {{index: number, leader: string, quorum: number, applied_us: number, steps: Step[], silent?: string[]}} Report
 * @typedef {{node: string, what: string, detail?: string, from: number, to: number, kind: string}} Bar
 */

const lifeSeconds = 60;

/** @returns {import('./route.js').Page} */
export function writePage() {
  const base = session.prefixes.includes('') ? '' : session.prefixes[0] || '';
  const fresh = () => `${base}console/trace-${Math.random().toString(16).slice(2, 8)}`;
  let offered = fresh();
  const key = h('input', { id: 'trace-key', class: 'data', value: offered, required: true, spellcheck: 'false', autocomplete: 'off' });
  const button = h('button', { class: 'primary', type: 'submit', id: 'follow' }, 'Write and follow');
  const result = h('div', { class: 'stack', id: 'trace', 'aria-live': 'polite' },
    h('p', 'panel empty', 'The leader appends the write to its log, syncs it and sends it to the followers. It says OK when a majority has it on disk. Write a key to see how long each step takes here.'));
  let busy = false;
  /** @param {Event} event */
  const submit = async (event) => {
    event.preventDefault();
    if (busy) return;
    busy = true;
    result.classList.add('past');
    fill(result, await follow(fromTyped(key.value)));
    result.classList.remove('past');
    if (key.value === offered) key.value = offered = fresh();
    busy = false;
  };
  return {
    element: h('div', 'stack',
      h('div', 'heading', h('h1', {}, 'Follow one write'), h('p', {}, `One real SET, measured on every node. It overwrites nothing, and the key expires after ${lifeSeconds} seconds.`)),
      h('form', { class: 'inline', submit }, h('label', {}, 'Key', key), button), result),
  };
}

/**
 * Writes a key, and returns what there is to show.
 * @param {string} key
 */
async function follow(key) {
  try {
    await call(['RAFTCASK', 'TRACE', 'START', key]);
  } catch (error) {
    return notice('bad', `Nothing was written. ${explain(error)}`);
  }
  try {
    const { replies, tookUS } = await send({ run: [['SET', key, 'written by the console', 'NX', 'EX', lifeSeconds], ['RAFTCASK', 'TRACE', 'END', key]] });
    if (must(replies[0]) === null) return notice('warn', 'This key exists, so nothing was written. Choose another one.');
    if (replies[1] instanceof Failure) return notice('warn', `The write was acknowledged, but its steps are not known. ${explain(replies[1])}`);
    return describe(key, json(replies[1]), tookUS[0]);
  } catch (error) {
    return notice('bad', `${uncertain(error) ? 'The key may or may not have been written.' : 'Nothing was written.'} ${explain(error)}`);
  }
}

/**
 * @param {string} key
 * @param {Report} r
 * @param {number} totalUS from the request to the reply, at the node that serves the page
 */
function describe(key, r, totalUS) {
  const disks = r.steps.filter((s) => ['sync', 'store', 'replicate'].includes(s.kind)).sort((a, b) => a.end_us - b.end_us);
  // The leader always waits for its own disk, and for as many other voters as make a majority.
  const needed = [...disks.filter((s) => s.node === r.leader), ...disks.filter((s) => s.voter && s.node !== r.leader).slice(0, r.quorum - 1)];
  const majorityUS = Math.max(0, ...needed.map((s) => s.end_us));
  /** @type {Bar[]} */
  const bars = r.steps.slice().sort((a, b) => Number(a.kind === 'replicate') - Number(b.kind === 'replicate')).map((s) => ({
    node: s.node, from: s.begin_us, to: s.end_us, ...words(s), kind: disks.includes(s) ? (needed.includes(s) ? 'needed' : 'spare') : 'work',
  }));
  bars.push({ node: r.leader, what: 'Commits and applies', detail: 'reads see it from now on', from: Math.min(majorityUS, r.applied_us), to: r.applied_us, kind: 'work' });
  // A follower that is very late must not squeeze the steps that the OK waited for.
  const endUS = Math.max(1, Math.min(2 * r.applied_us, Math.max(...bars.map((b) => b.to))));
  /** @param {Bar} b */
  const bar = (b) => [
    b.from < endUS && svg('rect', { class: b.kind, x: x(b.from), width: x(Math.max(Math.min(b.to, endUS) - b.from, endUS / 400)), y: '36%', height: '28%', rx: 2 }),
    b.to > endUS && svg('text', { x: '100%', y: b.from < endUS ? '28%' : '58%', 'text-anchor': 'end' }, b.from < endUS ? 'goes on →' : 'later →'),
  ];
  /** @param {number} us */
  const x = (us) => `${(100 * us / endUS).toFixed(2)}%`;
  const rules = () => [majorityUS, r.applied_us].map((us, i) => svg('line', { class: i ? 'ok' : 'majority', x1: x(us), x2: x(us), y1: 0, y2: '100%' }));
  const outside = latency(Math.max(0, totalUS - r.applied_us));
  return h('section', 'panel trace',
    h('div', 'outcome',
      h('h2', {}, `OK after ${latency(totalUS)}. It is stored on the ${needed.length > 1 ? 'disks' : 'disk'} of ${list(needed.map((s) => s.node))}.`),
      h('p', 'muted', h('a', { class: 'data', href: link('keys', { key }) }, show(key)), ` is entry ${count(r.index)} of the log. `,
        session.node === r.leader ? `Besides the steps below, the checks and the reply took ${outside}.` : `Besides the steps below, the way from ${session.node} to the leader ${r.leader} and back took ${outside}.`)),
    h('ol', 'steps', bars.map((b) => h('li', {},
      h('span', 'who', b.node), h('span', 'what', b.what, h('small', {}, b.detail)),
      svg('svg', { 'aria-hidden': 'true' }, rules(), bar(b)),
      h('span', 'number', latency(b.to - b.from), h('small', {}, `done at ${latency(b.to)}`)))),
    (r.silent || []).map((node) => h('li', {}, h('span', 'who', node), h('span', 'what muted', 'Has not confirmed it', h('small', {}, 'the OK did not need it'))))),
    h('p', 'legend', h('span', 'needed', 'a disk that the OK waited for'), h('span', 'spare', 'a further copy'),
      h('span', 'majority', `these disks have it, ${latency(majorityUS)}`), h('span', 'ok', `the leader says OK, ${latency(r.applied_us)}`)));
}

/** @param {Step} s */
function words(s) {
  return {
    queue: { what: 'Queues and evaluates it', detail: 'waits for the entry before it' },
    append: { what: 'Appends it to the log', detail: 'not durable yet' },
    sync: { what: 'Syncs its disk', detail: 'while the followers sync theirs' },
    store: { what: 'Appends it, and syncs its disk', detail: '' },
    replicate: { what: 'Receives, syncs and confirms', detail: [s.disk_us && `${latency(s.disk_us)} of it on the disk`, !s.voter && 'has no vote'].filter(Boolean).join('; ') },
  }[s.kind];
}
