// What the nodes report about popped jobs (--redeliver), for the page of queues.

import { h, notice } from './dom.js';
import { count, list, plural } from './format.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */

/**
 * @typedef {object} Report
 * @property {number} db
 * @property {Bytes} key
 * @property {import('./jobs.js').QueueInfo} info
 * @property {string} unprotected the library that pops the list without protection, or ''
 * @property {number} unconfirmed
 * @property {number} returned
 *
 * @typedef {object} Deliveries
 * @property {Report[]} queues those that the user may list
 * @property {boolean} on a node has --redeliver
 * @property {boolean} not_yet the feature level is too low for it
 * @property {string} advice
 * @property {string} setting
 */

// A report has only so much of its key.
export const reportedBytes = 200;

/**
 * Returns the warnings above the queues.
 * @param {Deliveries} d
 */
export function warnings(d) {
  const libraries = d.queues.map((q) => q.unprotected).filter(Boolean);
  return [
    libraries.length > 0 && notice('warn', h('strong', {}, 'A failover can lose jobs. '),
      `${plural(libraries.length, 'queue')} of ${list([...new Set(libraries)])} ${libraries.length === 1 ? 'is' : 'are'} popped without protection. A protected job can run twice instead. `,
      d.advice, d.setting && h('code', {}, d.setting)),
    d.not_yet && notice('warn', h('strong', {}, 'The queues are not protected yet. '), '--redeliver needs feature level 7. To see what it waits for, run ', h('code', {}, 'raftcask doctor')),
  ];
}

/**
 * Returns the two cells with a queue's counts.
 * @param {Report | undefined} report
 */
export function countCells(report) {
  const { unconfirmed = 0, returned = 0 } = report || {};
  return [
    h('span', { class: 'jobs unconfirmed', title: 'Popped jobs that are kept until their worker has them' }, unconfirmed > 0 && count(unconfirmed)),
    h('span', { class: 'jobs returned', title: 'Jobs that were pushed back, and may have run twice' }, returned > 0 && count(returned)),
  ];
}
