// The page of queues: the lists, sorted sets and streams of all databases.

import { request, session } from './api.js';
import { encode, show, toTyped } from './bytes.js';
import { now } from './cluster.js';
import { headOf, plainScore, typeTag } from './collections.js';
import { allDatabases, countKeys, databaseOf, inDatabase } from './databases.js';
import { countCells, reportedBytes } from './deliveries.js';
import { h, patch, svg } from './dom.js';
import { count, duration, list, moment, plural, relative, sentence, short } from './format.js';
import { lagOf } from './groups.js';
import { showJob, showQueueName } from './jobs.js';
import { prefixOf } from './keys.js';
import { commonPrefix } from './listing.js';
import { keepCurrent, successive } from './live.js';
import { listQueues, readQueues, shownGroups } from './queue.js';
import { link, linkWith } from './route.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {import('./queue.js').Queue} Queue */
/** @typedef {import('./deliveries.js').Report} Report */
/** @typedef {{db: number, keys: number, queues: Queue[], reports: Report[], next: Bytes | undefined}} Section */

/**
 * What the page has seen of one length.
 * @typedef {object} Trend
 * @property {{at: number, length: number, reported: boolean}[]} samples
 * @property {string} [oldest] the member that waits at the end
 * @property {number} since when that member was first seen there
 */

const everyMS = 2000;
// The chart of a queue shows this much, and its rate is the mean over rateMS.
const chartMS = 120000;
const rateMS = 30000;
const shownBytes = 200;

/** @type {Map<string, Trend>} It outlives the page, so that a look at a job does not end the charts. */
const trends = new Map();

/** @type {(db: number, key: Bytes, group?: Bytes) => string} */
const idOf = (db, key, group) => JSON.stringify([db, key, group]);

/**
 * @param {AbortSignal} signal
 * @returns {import('./route.js').Page}
 */
export function queuesPage(signal) {
  const search = h('input', { id: 'filter', class: 'data', type: 'search', placeholder: 'Queues that begin with…', 'aria-label': 'Prefix of the queues', spellcheck: 'false', autocomplete: 'off', autocapitalize: 'off' });
  const summary = h('p');
  const problem = h('div', { id: 'age' });
  const body = h('div', { class: 'stack figures', id: 'queues' }, h('p', 'panel empty', 'Loading…'));
  const nextSignal = successive(signal);
  let typing = 0;
  search.addEventListener('input', () => {
    clearTimeout(typing);
    typing = setTimeout(() => !signal.aborted && location.replace(linkWith({ prefix: prefixOf(search.value) || undefined, after: undefined })), 200);
  });

  /** @param {import('./route.js').Params} params */
  function go(params) {
    const { prefix = '', after } = params;
    if (document.activeElement !== search) search.value = toTyped(prefix);
    /** @type {Section[] | undefined} */
    let sections;
    keepCurrent(nextSignal(), async (read) => {
      const counts = await countKeys(read);
      /** @type {import('./deliveries.js').Deliveries} */
      const deliveries = await request('deliveries', undefined, { signal });
      const wanted = params.db === undefined ? allDatabases().filter((db) => counts[db] !== 0 || [...sections || [], ...deliveries.queues].some((s) => s.db === db)) : [databaseOf(params)];
      const loaded = [];
      for (const db of wanted) { // one after another, so that the other requests of the page find a connection
        const known = (sections || []).flatMap((s) => (s.db === db ? s.queues : []));
        const { found, next } = await listQueues(read, db, prefix, after);
        const reports = deliveries.queues.filter((r) => r.db === db && r.key.startsWith(prefix) && (after === undefined || r.key > after) && (next === undefined || r.key <= next));
        const queues = withDrained(db, withReported(await readQueues(read, db, found, known), reports), known, next);
        if (queues.length > 0 || next !== undefined) loaded.push({ db, keys: counts[db], queues, reports, next });
      }
      sections = loaded;
      note(sections);
    }, ({ notice }) => {
      patch(problem, notice);
      body.classList.toggle('past', Boolean(notice));
      patch(body, sections && (sections.length > 0 ? sections.map((s) => section(s, prefix)) : nothing(prefix, after)));
      patch(summary, params.db === undefined ? `The lists, sorted sets and streams of ${session.may.select ? 'all databases' : 'database 0'}${session.prefixes.includes('') ? '' : ' that this user may list'}.`
        : [`Only database ${databaseOf(params)}. `, h('a', { href: linkWith({ db: undefined, after: undefined }) }, 'Show all databases')]);
    }, everyMS);
  }
  return { element: h('div', 'stack', h('div', 'heading split', h('div', {}, h('h1', {}, 'Queues'), summary), search), problem, body), go };
}

/** @type {(report: Report, q: Queue) => boolean} */
const isAbout = (report, q) => q.type === 'list' && q.key.slice(0, reportedBytes) === report.key;

/**
 * Adds the lists that have a report, but are empty.
 * @param {Queue[]} queues
 * @param {Report[]} reports
 */
function withReported(queues, reports) {
  return [...queues, ...reports.filter((r) => !queues.some((q) => isAbout(r, q))).map(({ key, info }) => ({ key, info, type: 'list', revision: 0, length: 0 }))];
}

/**
 * An empty list or sorted set has no key. It stays on the page for as long as its chart shows
 * something, so that a queue whose workers keep up does not come and go.
 * @param {number} db
 * @param {Queue[]} queues
 * @param {Queue[]} known
 * @param {Bytes | undefined} next where the page ends
 */
function withDrained(db, queues, known, next) {
  /** @param {Queue} q */
  const hadJobs = (q) => (trends.get(idOf(db, q.key)) || { samples: [] }).samples.some((s) => s.length > 0 || s.reported);
  const drained = known.filter((q) => next === undefined && q.type !== 'stream' && hadJobs(q) && !queues.some((other) => other.key === q.key));
  return [...queues, ...drained.slice(0, 20).map(({ key, type, info }) => ({ key, type, info, revision: 0, length: 0 }))].sort((a, b) => (a.key < b.key ? -1 : 1));
}

/**
 * Records the present lengths, and forgets those that the charts no longer show.
 * @param {Section[]} sections
 */
function note(sections) {
  const at = Date.now();
  /** @type {(id: string, length: number, oldest?: string, reported?: boolean) => void} */
  const add = (id, length, oldest, reported = false) => {
    const before = trends.get(id) || { samples: [], since: at, oldest };
    if (length >= 0) trends.set(id, { samples: [...before.samples, { at, length, reported }], oldest, since: before.oldest === oldest ? before.since : at });
  };
  for (const { db, queues, reports } of sections) {
    for (const q of queues) {
      add(idOf(db, q.key), q.length, q.oldest && q.oldest.job.system && headOf(q.oldest.member), reports.some((r) => isAbout(r, q)));
      (q.groups || []).slice(0, shownGroups).forEach((g) => add(idOf(db, q.key, g.name), g.lag === null ? NaN : g.lag + g.pending));
    }
  }
  for (const [id, trend] of trends) {
    trend.samples = trend.samples.filter((s) => s.at > at - chartMS);
    if (trend.samples.length === 0) trends.delete(id);
  }
}

/**
 * @param {Section} s
 * @param {Bytes} prefix
 */
function section({ db, keys, queues, reports, next }, prefix) {
  const systems = [...new Set(queues.flatMap((q) => (q.oldest && q.oldest.job.system ? [q.oldest.job.system] : [])))];
  // Thousands of feeds or indexes with one prefix must not hide the queues behind them.
  const crowd = next === undefined || queues.length < 20 ? '' : commonPrefix(queues[queues.length - 20].key, next).replace(/[^-:/._]*$/, '');
  return h('section', { class: 'panel', 'data-db': db },
    h('div', 'title', h('h2', {}, `Database ${db}`), h('span', 'muted', list(systems)), h('a', { class: 'aside', href: link('keys', { db: inDatabase(db) }) }, keys >= 0 ? plural(keys, 'key') : 'Keys')),
    h('ul', 'queues', h('li', { class: 'heads', 'aria-hidden': 'true' }, ['Queue', 'Length', 'Growth', 'Oldest job'].map((text) => h('span', {}, text)),
      ['Unconfirmed', 'Returned'].map((text) => h('span', 'jobs', text))),
      queues.map((q) => [queueRow(db, q, reports.find((r) => isAbout(r, q))), ...groupRows(db, q)])),
    next !== undefined && h('div', 'foot', h('span', {}, `${plural(queues.length, 'queue')} on this page`), h('span', 'pages',
      crowd.length > prefix.length && h('a', { class: 'skip', href: linkWith({ db: String(db), after: `${crowd}\xff\xff` }) }, 'Skip ', show(crowd.slice(0, 40)), '…'),
      h('a', { class: 'next', href: linkWith({ db: String(db), after: next }) }, 'Next →'))));
}

/**
 * @param {number} db
 * @param {Queue} q
 * @param {Report | undefined} report
 */
function queueRow(db, q, report) {
  const trend = trends.get(idOf(db, q.key));
  const reversed = q.type === 'list' && q.oldest && q.oldest.reversed;
  return h('li', {}, h('a', { href: link('keys', { db: inDatabase(db), key: q.key, order: reversed ? 'reversed' : undefined }) },
    h('span', 'what', typeTag(q.type), h('span', 'data clip', showQueueName(q.key.slice(0, shownBytes), q.info))),
    h('strong', 'length', q.length >= 0 ? count(q.length) : '–'), growth(trend), oldestJob(q, trend), countCells(report)));
}

/**
 * @param {number} db
 * @param {Queue} q
 */
function groupRows(db, { key, groups = [] }) {
  /** @param {Bytes} [group] */
  const href = (group) => link('keys', { db: inDatabase(db), key, view: 'groups', group });
  return [...groups.slice(0, shownGroups).map((g) => h('li', 'group', h('a', { href: href(g.name) },
    h('span', 'what', h('span', 'faint', 'group'), h('span', 'data clip', show(g.name.slice(0, shownBytes)))),
    h('span', { class: 'length', title: 'Lag and pending entries together' }, g.lag === null ? '–' : count(g.lag + g.pending)), growth(trends.get(idOf(db, key, g.name))),
    h('span', 'oldest', g.waitsSince === undefined ? h('span', 'age faint', g.pending === 0 && g.lag === 0 && 'up to date') : age(g.waitsSince),
      h('span', 'muted clip', `lag ${lagOf(g)} · ${count(g.pending)} pending · `, h('span', g.consumers === 0 && g.lag !== 0 ? 'failure' : '', plural(g.consumers, 'consumer'))))))),
  groups.length > shownGroups && h('li', 'group', h('a', { href: href() }, h('span', 'what muted', `and ${plural(groups.length - shownGroups, 'more group')}`)))];
}

/** @param {number} at */
const age = (at) => h('span', { class: 'age', title: moment(at) }, at - now() >= 1000 && 'due ', relative(at - now()));

/**
 * @param {Queue} q
 * @param {Trend | undefined} trend
 */
function oldestJob({ oldest: o, failure, length }, trend) {
  if (!o) return h('span', 'oldest faint', length === 0 ? 'empty' : failure && h('span', 'clip', sentence(failure.message)));
  const watched = trend && trend.oldest ? Date.now() - trend.since : 0;
  let when = h('span', { class: 'age faint', title: 'The members do not tell which end is the older one' }, 'at the head');
  if (o.at !== undefined) {
    when = age(o.at);
  } else if (o.score !== undefined) {
    when = h('span', 'age faint clip', `score ${plainScore(o.score)}`);
  } else if (!o.guessed) {
    when = h('span', { class: 'age faint', title: 'The job has no time. This page has seen it wait for so long' }, watched >= 1000 ? `over ${duration(watched - 500)}` : 'age not known');
  }
  return h('span', 'oldest', when, h('span', 'data clip', o.job.name ? showJob(o.job) : h('span', 'muted', show(headOf(o.member).slice(0, shownBytes))),
    o.job.error && h('span', 'failure', show(encode(o.job.error.slice(0, shownBytes))))));
}

/**
 * Returns the chart of a length, and how fast it changes.
 * @param {Trend | undefined} trend
 */
function growth(trend) {
  const samples = trend ? trend.samples : [];
  if (samples.length < 2) return h('span', 'growth faint', samples.length === 1 && 'measuring…');
  const last = samples[samples.length - 1];
  const first = samples.find((s) => s.at >= last.at - rateMS && s !== last) || samples[samples.length - 2];
  const perSecond = (last.length - first.length) / Math.max(last.at - first.at, 1) * 1000;
  const [rate, unit] = Math.abs(perSecond) >= 1 ? [Math.abs(perSecond), 's'] : [Math.abs(perSecond) * 60, 'min'];
  const [low, high] = [Math.min, Math.max].map((pick) => pick(...samples.map((s) => s.length)));
  const range = Math.max(high - low, 4);
  const span = Math.max(last.at - samples[0].at, rateMS);
  const points = samples.map((s) => [100 - (last.at - s.at) / span * 100, 11 - (s.length - (low + high) / 2) / range * 18].map((n) => n.toFixed(1)));
  const line = `M${points.map((p) => p.join(' ')).join('L')}`;
  return h('span', `growth ${['down', 'steady', 'up'][Math.sign(perSecond) + 1]}`,
    svg('svg', { viewBox: '0 0 100 24', preserveAspectRatio: 'none', 'aria-hidden': 'true' }, svg('path', { class: 'area', d: `${line}V24H${points[0][0]}Z` }), svg('path', { class: 'line', d: line })),
    h('span', {}, perSecond === 0 ? 'steady' : `${perSecond > 0 ? '+' : '−'}${short(Number(rate.toPrecision(2)))}/${unit}`));
}

/**
 * @param {Bytes} prefix
 * @param {Bytes | undefined} after
 */
function nothing(prefix, after) {
  if (after !== undefined) return h('p', 'panel empty', 'No further queues.');
  if (prefix !== '') return h('p', 'panel empty', 'No queue begins with ', h('span', 'data', show(prefix.slice(0, shownBytes))), '.');
  return h('p', 'panel empty', h('strong', {}, 'No queue has a job.'), ' Lists, sorted sets and streams appear here as they fill: ', h('code', {}, 'raftcask do LPUSH jobs hello'));
}
