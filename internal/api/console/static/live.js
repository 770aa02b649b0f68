// Keeps a part of a page current, and says when it is not.

import { explain, outcomeOf, rest, send, session } from './api.js';
import { now, state } from './cluster.js';
import { h, notice } from './dom.js';
import { clock, duration, sentence } from './format.js';

/** @typedef {import('./api.js').Command} Command */

/**
 * Runs any number of reads on the node's own data, and returns their replies.
 * @typedef {(db: number, run: Command[], cut?: number) => Promise<any[]>} Read
 */

/**
 * @typedef {object} Status
 * @property {unknown} [error] why the last load has failed
 * @property {import('./dom.js').Leaf} notice what to say if the data is missing or old
 */

// The node takes 256 commands in one request, and SELECT is one of them.
const perRequest = 250;
// Data that may be older than this is marked.
const oldAfterMS = 3000;
// Each refusal goes to ACL LOG, so a user without the right asks less often.
const deniedMS = 10000;

// A node has looked at its cluster for the first time this long after its start.
const startMS = 15000;

const changes = new EventTarget();

/** Makes every part of the page load again now, because the user has changed something. */
export const refresh = () => changes.dispatchEvent(new Event('change'));

/**
 * Calls load again and again until the signal is aborted, and report after each call.
 * @param {AbortSignal} signal
 * @param {(read: Read) => Promise<void>} load
 * @param {(status: Status) => void} report
 */
export async function keepCurrent(signal, load, report, everyMS = 1000) {
  let lastGood = 0;
  while (!signal.aborted) {
    let until = Date.now() + everyMS;
    let age = 0;
    /** @type {Read} */
    const read = async (db, run, cut = 0) => {
      const replies = [];
      for (let i = 0; i < run.length; i += perRequest) {
        const answer = await send({ db, run: run.slice(i, i + perRequest), cut, stale: true }, { signal });
        age = Math.max(age, answer.ageMS < 0 ? Infinity : answer.ageMS);
        replies.push(...answer.replies);
      }
      return replies;
    };
    try {
      await load(read);
      if (signal.aborted) return;
      if (age <= oldAfterMS) lastGood = Date.now();
      report({ notice: age > oldAfterMS && oldData(age) });
    } catch (error) {
      if (signal.aborted) return;
      const denied = outcomeOf(error) === 'denied';
      if (denied) until += deniedMS;
      report({ error, notice: notCurrent(error, denied ? 0 : lastGood) });
    }
    await new Promise((resolve) => {
      const wake = () => resolve(changes.removeEventListener('change', wake));
      changes.addEventListener('change', wake);
      rest(Math.max(everyMS / 4, until - Date.now())).then(wake);
    });
  }
}

/**
 * Returns a function that ends the signal of its last call, and returns a new one.
 * @param {AbortSignal} page ends them all
 */
export function successive(page) {
  let latest = new AbortController();
  page.addEventListener('abort', () => latest.abort());
  return () => {
    latest.abort();
    latest = new AbortController();
    return latest.signal;
  };
}

/** @param {number} ageMS the highest possible age of the data; Infinity if the node cannot tell */
function oldData(ageMS) {
  const { no_writes_since: noWrites = 0, started = 0 } = state.latest || {};
  // A node that was started during the outage has had no leader, and its data may have any age.
  const lost = ageMS < Infinity || noWrites - started > startMS ? noWrites : 0;
  const since = Math.max(lost, now() - ageMS);
  const head = h('strong', {}, 'Not current. ');
  if (since <= 0) return notice('warn', head, `This is ${session.node}’s own copy. No majority has confirmed it, so its age is not known.`);
  if (!lost) return notice('warn', head, `This is ${session.node}’s own copy, which may be up to ${duration(ageMS)} old.`);
  return notice('warn', head, `This is ${session.node}’s own copy, as it was when the node lost its leader at ${clock(since)}, ${duration(now() - since)} ago.`);
}

/**
 * @param {unknown} error
 * @param {number} lastGood when the data was last known to be current, or 0
 */
function notCurrent(error, lastGood) {
  return notice('warn', lastGood > 0 && h('strong', {}, `Not current: last confirmed at ${clock(lastGood)}. `), sentence(explain(error).replace(/^Not applied: /, '')));
}
