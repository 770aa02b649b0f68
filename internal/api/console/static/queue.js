// Reads the queues of one database: their lengths, their oldest jobs and their consumer groups.

import { Failure, must, session } from './api.js';
import { decode } from './bytes.js';
import { collections, headOf, memberBytes, pairs, timeOfId } from './collections.js';
import { parseGroups } from './groups.js';
import { jobOf, timeOf } from './jobs.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {import('./api.js').Command} Command */
/** @typedef {import('./collections.js').Cell} Cell */
/** @typedef {import('./live.js').Read} Read */
/** @typedef {import('./jobs.js').QueueInfo} QueueInfo */

/**
 * The member of a queue that has waited longest.
 * @typedef {object} Oldest
 * @property {Cell} member
 * @property {import('./jobs.js').Job} job
 * @property {boolean} reversed it is at the other end than the one that the key browser shows first
 * @property {boolean} [guessed] nothing tells at which end of this list the oldest member is
 * @property {number} [at] when it was enqueued, or is due
 * @property {string} [score]
 */

/**
 * @typedef {object} Queue
 * @property {Bytes} key
 * @property {string} type
 * @property {QueueInfo} info
 * @property {number} revision
 * @property {number} length NaN: it could not be read
 * @property {Failure} [failure]
 * @property {Oldest} [oldest]
 * @property {Array<import('./groups.js').Group & {waitsSince?: number}>} [groups]
 */

export const pageQueues = 50;
export const shownGroups = 5;

/**
 * Lists one page of the queues with a prefix, as far as the user may read them.
 * @param {Read} read
 * @param {number} db
 * @param {Bytes} prefix
 * @param {Bytes | undefined} after
 * @returns {Promise<{found: [Bytes, string, number, QueueInfo][], next: Bytes | undefined}>}
 */
export async function listQueues(read, db, prefix, after) {
  const inside = session.prefixes.some((p) => prefix.startsWith(p)) ? [prefix] : session.prefixes.filter((p) => p.startsWith(prefix)).sort();
  const prefixes = inside.filter((p, i) => !inside.slice(0, i).some((shorter) => p.startsWith(shorter)));
  const found = [];
  for (const reply of await read(db, prefixes.map((p) => ['RAFTCASK', 'QUEUES', p, pageQueues, ...(after === undefined ? [] : [after])]))) {
    const [next, page] = must(reply);
    found.push(...page);
    if (found.length > pageQueues) return { found: found.slice(0, pageQueues), next: found[pageQueues - 1][0] };
    if (next !== null) return { found, next };
  }
  return { found, next: undefined };
}

/** @type {Record<string, (key: Bytes) => Command[]>} the two commands that look at the ends */
const probes = {
  list: (key) => [['LRANGE', key, 0, 0], ['LRANGE', key, -1, -1]],
  zset: (key) => [['ZRANGE', key, 0, 0, 'WITHSCORES']],
  stream: (key) => [['XRANGE', key, '-', '+', 'COUNT', 1], ['XINFO', 'GROUPS', key]],
};

/**
 * Runs a list of commands for each item, all in one request, and passes each item its replies.
 * @template T
 * @param {Read} read
 * @param {number} db
 * @param {T[]} items
 * @param {(item: T) => Command[]} ask
 * @param {(item: T, replies: any[]) => void} take
 */
async function askEach(read, db, items, ask, take) {
  const lists = items.map(ask);
  const replies = await read(db, lists.flat(), memberBytes);
  items.forEach((item, i) => take(item, replies.splice(0, lists[i].length)));
}

/**
 * Reads the queues that listQueues has found. It keeps a known list or sorted set that has not
 * been written since.
 * @param {Read} read
 * @param {number} db
 * @param {[Bytes, string, number, QueueInfo][]} found
 * @param {Queue[]} known
 */
export async function readQueues(read, db, found, known) {
  /** @type {Queue[]} */
  const queues = found.map(([key, type, revision, info]) => known.find((q) => q.key === key && q.revision === revision && type !== 'stream') || { key, type, revision, info, length: NaN });
  const fresh = queues.filter((q) => Number.isNaN(q.length));
  await askEach(read, db, fresh, (q) => [[(collections[q.type] || { length: '' }).length, q.key], ...probes[q.type](q.key)], (q, replies) => {
    const [length, first, second] = replies.map((reply) => (reply instanceof Failure ? undefined : reply));
    q.failure = replies.find((reply) => reply instanceof Failure);
    if (length !== undefined) q.length = length;
    if (q.type === 'stream' && second) q.groups = parseGroups(second.filter((/** @type {any[]} */ g) => typeof g[1] === 'string'));
    if (first && first.length > 0) q.oldest = oldestOf(q.type, first, second);
  });
  await Promise.all([followIds(read, db, fresh), dateGroups(read, db, fresh)]);
  return queues;
}

/**
 * @param {string} type
 * @param {any[]} first the replies to the probes
 * @param {any[] | undefined} second
 * @returns {Oldest}
 */
function oldestOf(type, first, second) {
  if (type === 'zset') {
    const [member, score] = first.flat();
    return { member, job: jobOf(member), reversed: false, score, at: timeOf(score) };
  }
  if (type === 'stream') {
    const [[id, fields]] = first;
    return { member: pairs(fields.slice(0, 16)).map((pair) => pair.map(headOf).join('=')).join(' '), job: {}, reversed: true, at: timeOfId(id) };
  }
  const [head, tail] = [first[0], second && second.length > 0 ? second[0] : first[0]].map((member, i) => {
    const job = jobOf(member);
    return { member, job, reversed: i === 1, at: job.at };
  });
  if (tail.job.system) return tail.job.oldest_at_tail ? tail : head;
  if (head.at === undefined || tail.at === undefined) return { ...head, at: undefined, guessed: true };
  return tail.at < head.at ? tail : head;
}

/**
 * Some queues hold only ids, of which the oldest is at the head. Each job is a hash.
 * @param {Read} read
 * @param {number} db
 * @param {Queue[]} queues
 */
function followIds(read, db, queues) {
  /** @param {Bytes} prefix */
  const readable = (prefix) => session.prefixes.some((p) => prefix.startsWith(p));
  const ids = queues.flatMap(({ oldest, info: { hashes } }) => (oldest && hashes && readable(hashes.prefix) ? [{ o: oldest, hashes }] : []));
  return askEach(read, db, ids, ({ o, hashes }) => [['HMGET', hashes.prefix + headOf(o.member), ...hashes.fields]], ({ o, hashes }, [reply]) => {
    if (reply instanceof Failure || reply[0] === null) return;
    const [, name, args] = /^([^(]*)\(?(.*?)\)?$/s.exec(decode(headOf(reply[0])) || '') || [];
    Object.assign(o, { job: { system: hashes.system, name, args }, guessed: false, at: o.score === undefined ? timeOf(reply[1]) : o.at });
  });
}

/**
 * Finds for each group the oldest entry that it has not acknowledged, whether delivered or not.
 * @param {Read} read
 * @param {number} db
 * @param {Queue[]} queues
 */
function dateGroups(read, db, queues) {
  const busy = queues.flatMap(({ key, groups = [] }) => groups.slice(0, shownGroups).filter((g) => g.pending > 0 || g.lag !== 0).map((g) => ({ key, g })));
  return askEach(read, db, busy, ({ key, g }) => [g.pending > 0 ? ['XPENDING', key, g.name, '-', '+', 1] : ['XRANGE', key, `(${g.last}`, '+', 'COUNT', 1]], ({ g }, [reply]) => {
    if (!(reply instanceof Failure) && reply.length > 0) g.waitsSince = timeOfId(reply[0][0]);
  });
}
