// The first page: the verdict, the nodes, and the last hour.

import { newCharts } from './charts.js';
import { answers, isQuarantined, isFit, isOld, state } from './cluster.js';
import { encode } from './bytes.js';
import { facts, h, patch, sign, svg } from './dom.js';
import { clock, count, latency, plural, sentence, size } from './format.js';
import { link } from './route.js';
import { isFull, judge, restates } from './verdict.js';

/** @typedef {import('./cluster.js').Member} Member */
/** @typedef {import('./cluster.js').Overview} Overview */

// From this round trip on, a node's card shows it even without zones.
const farMS = 2;

/** @returns {import('./route.js').Page} */
export function overviewPage() {
  const verdict = h('section', 'verdict');
  const nodes = h('section', { class: 'nodes figures', 'aria-label': 'Nodes' });
  const charts = newCharts();
  const findings = h('ul', 'findings');
  const rest = h('ul', 'findings');
  const tally = h('summary');
  const checks = h('section', { class: 'panel figures', id: 'checks', 'aria-label': 'Checks' }, findings, h('details', {}, tally, rest));
  return {
    element: h('div', 'stack', verdict, checks, nodes, charts.element),
    go: charts.go,
    tick() {
      const o = state.latest;
      charts.element.hidden = !o;
      patch(verdict, o ? headline(o) : h('p', 'muted', state.failure ? '' : 'Asking the node…'));
      patch(nodes, o && o.cluster.members.map((m) => card(o, m)));
      const all = o && o.findings || [];
      const shown = o && !isOld() && judge(o);
      const urgent = all.filter((f) => f.status === 'action' && !(shown && restates(shown, f)));
      const others = all.filter((f) => !urgent.includes(f));
      checks.hidden = all.length === 0;
      patch(findings, urgent.map(finding));
      patch(tally, urgent.length > 0 ? 'The other checks of ' : 'The checks of ', h('span', 'data', 'raftcask doctor'), ': ', tallyOf(others));
      patch(rest, [...others.filter((f) => f.status !== 'ok'), ...others.filter((f) => f.status === 'ok')].map(finding));
      if (o) charts.draw();
    },
  };
}

/** @param {Overview} o */
function headline(o) {
  const v = judge(o);
  if (isOld()) {
    return h('div', {}, h('h1', { 'aria-live': 'polite' }, sign('idle'), 'The present state is not known.'), h('p', {}, `At ${clock(o.at)}: ${v.says}`));
  }
  const best = o.cluster.members.find((m) => m.id === o.cluster.leader && answers(m));
  return [
    h('div', {}, h('h1', { 'aria-live': 'polite' }, sign(v.tone), v.says), h('p', {}, v.next, v.command && [' ', h('code', {}, v.command)])),
    best && facts([['Leader', best.id], ['Term', count(best.term)], ['Keys', count(best.keys)], ['Data', size(best.disk_bytes)]]),
  ];
}

/** @param {import('./cluster.js').Finding} f */
function finding(f) {
  /** @type {Record<string, import('./dom.js').Tone>} */
  const tones = { ok: 'good', action: 'warn' };
  return h('li', f.status, sign(tones[f.status] || 'idle'), h('strong', {}, f.check),
    h('span', {}, f.nodes ? `${f.nodes.join(', ')}: ${f.text}.` : sentence(f.text), f.remedy && h('span', 'muted', ` ${f.remedy}`)));
}

/** @param {import('./cluster.js').Finding[]} findings */
function tallyOf(findings) {
  const [restated, fine, notes, unknown] = ['action', 'ok', 'note', 'unknown'].map((status) => findings.filter((f) => f.status === status).length);
  return [restated && `${restated} as above`, `${fine} fine`, notes && plural(notes, 'note'), unknown && `${unknown} not known`].filter(Boolean).join(', ');
}

/** @param {Member} m */
export function roleOf(m) {
  if (!answers(m)) return 'does not answer';
  if (isQuarantined(m)) return 'quarantined';
  return { voter: m.role, standby: 'standby', 'non-voter': 'read replica', 'not-a-member': 'not a member' }[m.vote];
}

/**
 * @param {Member} m
 * @returns {import('./dom.js').Tone}
 */
export function toneOf(m) {
  if (isOld()) return 'idle';
  if (!answers(m) || isFull(m)) return 'bad';
  return isFit(m) ? 'good' : 'warn';
}

/**
 * Says whether a node may be stopped now.
 * @param {Overview} o
 * @param {Member} m
 */
export function stopAdvice(o, m) {
  if (isOld()) return 'Not known whether it is safe to stop';
  if (!answers(m)) return sentence((m.problem || 'no answer').replace('does not answer: ', '').replace('time is over', 'no answer in time')).slice(0, -1);
  if (judge(o).stopNone) return 'Do not stop now';
  if (m.vote === 'not-a-member') return 'Safe to stop: it is no member';
  if (m.may_stop) return m.vote === 'voter' ? `Safe to stop, ${o.cluster.can_lose > 1 ? `up to ${o.cluster.can_lose} nodes` : 'one node'} at a time` : 'Safe to stop';
  return o.cluster.writes ? 'Do not stop: writes need it' : 'Do not stop';
}

/**
 * Returns the latest report of a member, and its time if it is not current.
 * @param {Overview} o
 * @param {Member} m
 */
export function reportOf(o, m) {
  const seen = answers(m) ? undefined : o.last_seen[m.raft_id];
  return seen ? { report: seen.status, from: seen.at } : { report: m, from: 0 };
}

/**
 * Returns a member's zone, and what is special about it.
 * @param {Overview} o
 * @param {Member} m
 */
export function zoneOf({ cluster }, { zone = '' }) {
  return [zone, zone === cluster.preferred_zone && 'preferred', cluster.critical_zones?.includes(zone) && 'writes need it'].filter(Boolean).join(', ');
}

/** @param {import('./cluster.js').Vitals} v */
export const syncTime = (v) => (v.recent.syncs > 0 ? latency(v.recent.sync_seconds / v.recent.syncs * 1e6) : 'no recent syncs');

/**
 * @param {Overview} o
 * @param {Member} m
 */
function card(o, m) {
  const { report, from } = reportOf(o, m);
  const v = report.vitals;
  const known = answers(m) && o.cluster.writes && m.vote !== 'not-a-member'; // only a leader knows who is behind
  const lag = m.behind > 0 ? `${plural(m.behind, 'entry', 'entries')} behind` : 'up to date';
  const problem = answers(m) && m.problem && sentence(m.problem);
  return h('a', { class: `panel node ${toneOf(m)}`, href: link('node', { id: encode(m.raft_id) }), 'data-node': m.id },
    h('div', 'title', sign(toneOf(m)), h('h2', {}, m.id), h('span', `tag ${m.role}`, roleOf(m)), h('span', 'address', m.resp_addr)),
    h('div', from ? 'past' : '', answers(report) ? facts([
      m.zone !== undefined && ['Zone', zoneOf(o, m)],
      ['Log', known && !isQuarantined(m) ? lag : `at entry ${count(report.applied)}`],
      m.round_trip_ms !== undefined && (m.zone !== undefined || m.round_trip_ms >= farMS) && ['To the leader', latency(m.round_trip_ms * 1000)],
      ['Sync time', v ? syncTime(v) : 'not reported'],
      ['Disk', v && v.disk_bytes.limit > 0 ? [meter(v.disk_bytes.used / v.disk_bytes.limit, isFull(m)), `${size(v.disk_bytes.limit - v.disk_bytes.used)} free`] : 'not reported'],
    ]) : h('p', 'muted', `${o.node} has had no report from it since its own start.`)),
    problem && h('p', 'problem', problem),
    h('div', 'foot', !(from && isOld()) && h('span', {}, stopAdvice(o, m)), from > 0 && h('span', {}, `figures from ${clock(from)}`)));
}

/**
 * @param {number} share
 * @param {boolean} full
 */
function meter(share, full) {
  return svg('svg', { class: `meter ${full || share > 0.9 ? 'bad' : ''}`, role: 'img', 'aria-label': `${Math.round(100 * share)} % used` },
    svg('rect', { width: '100%', height: '100%', rx: 2 }), svg('rect', { class: 'used', width: `${(100 * share).toFixed(1)}%`, height: '100%', rx: 2 }));
}
