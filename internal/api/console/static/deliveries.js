// What the nodes report about popped jobs, for the page of queues.

import { h } from './dom.js';
import { count } from './format.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */

/**
 * @typedef {object} Report
 * @property {number} db
 * @property {Bytes} key
 * @property {import('./jobs.js').QueueInfo} info
 * @property {number} unconfirmed
 * @property {number} returned
 *
 * @typedef {object} Deliveries
 * @property {Report[]} queues those that the user may list
 */

// A report has only so much of its key.
export const reportedBytes = 200;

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
