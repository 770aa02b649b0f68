// Shows the jobs that the node has recognized (jobs.go).

import { decode, encode, show } from './bytes.js';
import { h } from './dom.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */

/**
 * @typedef {object} Job
 * @property {string} [system] the program whose format it has
 * @property {string} [name]
 * @property {string} [args]
 * @property {string} [error]
 * @property {number} [at] when it was enqueued, in Unix milliseconds
 * @property {boolean} [oldest_at_tail]
 */

/**
 * What the key of a queue says about it.
 * @typedef {object} QueueInfo
 * @property {Bytes} [name]
 * @property {string} [priority]
 * @property {{system: string, prefix: Bytes, fields: string[]}} [hashes] the members are ids of these
 */

const shownArgs = 200;

/**
 * Returns the time in milliseconds that a value stands for, if it is a date, or a Unix time between
 * 2001 and 2096 in seconds or milliseconds.
 * @param {unknown} value
 */
export function timeOf(value) {
  if (typeof value === 'string' && /^\d{4}-\d\d-\d\dT[\d:.]+(Z|[+-]\d\d:\d\d)$/.test(value)) return Date.parse(value) || undefined;
  const n = typeof value === 'number' || typeof value === 'string' ? Number(value) : NaN;
  return [n * 1000, n].find((ms) => ms >= 1e12 && ms < 4e12);
}

/**
 * Returns the name of a queue.
 * @param {Bytes} key
 * @param {QueueInfo} info
 */
export function showQueueName(key, { name = '', priority }) {
  return priority ? [show(name.slice(0, key.length)), h('span', 'faint', ` priority ${priority}`)] : show(key);
}

/**
 * Returns what a member of a collection says about itself.
 * @param {import('./collections.js').Cell | undefined} member
 * @returns {Job}
 */
export function jobOf(member) {
  if (member && typeof member !== 'string' && member.job) return { ...member.job, at: timeOf(member.job.at) };
  /** @type {any} */
  let o;
  try {
    o = typeof member === 'string' && member.startsWith('{') ? JSON.parse(decode(member) || '') : undefined;
  } catch {
    // It is no JSON, and so no job.
  }
  if (!o) return {};
  return { at: ['enqueued_at', 'enqueuedAt', 'created_at', 'createdAt', 'timestamp'].map((field) => timeOf(o[field])).find(Boolean) };
}

/**
 * Returns a job as a call.
 * @param {Job} job
 */
export function showJob({ name = '', args }) {
  return [h('strong', {}, show(encode(name.slice(0, shownArgs)))), args && h('span', 'muted', show(encode(`(${args.slice(0, shownArgs)}${args.length > shownArgs ? '…' : ''})`)))];
}
