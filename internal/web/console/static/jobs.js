// Recognizes the jobs of well-known queues.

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

/** @param {unknown} value */
const text = (value) => (typeof value === 'string' ? value : undefined);

/**
 * Returns the inside of the first list with this name. It is copied from the text, because JSON.parse
 * rounds long ids.
 * @param {string} json
 * @param {string} name
 */
function listIn(json, name) {
  const before = `"${name}":[`;
  if (!json.includes(before)) return undefined;
  const rest = json.slice(json.indexOf(before) + before.length);
  let depth = 0;
  for (const token of rest.matchAll(/"(?:[^"\\]|\\.)*"|[[\]]/g)) {
    if (token[0] === '[') depth++;
    if (token[0] === ']' && depth-- === 0) return rest.slice(0, token.index);
  }
  return undefined;
}

/**
 * Returns the name of a queue. Celery keeps each priority in a list of its own, whose key ends in two
 * control characters and the number.
 * @param {Bytes} key
 */
export function showQueueName(key) {
  const [name, priority, more] = key.split('\x06\x16');
  return /^\d$/.test(priority || '') && more === undefined ? [show(name), h('span', 'faint', ` priority ${priority}`)] : show(key);
}

/**
 * Returns what a member of a collection says about itself.
 * @param {import('./collections.js').Cell | undefined} member
 * @returns {Job}
 */
export function jobOf(member) {
  /** @type {any} */
  let o;
  try {
    o = typeof member === 'string' && member.startsWith('{') ? JSON.parse(decode(member) || '') : undefined;
  } catch {
    // It is no JSON, and so no job.
  }
  if (!o) return {};
  if (text(o.jid) && text(o.class)) {
    const args = listIn(decode(String(member)) || '', o.wrapped ? 'arguments' : 'args'); // ActiveJob wraps its job in the first argument
    const error = text(o.error_class) && `${o.error_class}: ${text(o.error_message) || ''}`;
    return { system: 'Sidekiq', name: text(o.wrapped) || o.class, args, error, at: timeOf(o.enqueued_at) };
  }
  if (o.headers && text(o.headers.task)) {
    const args = [text(o.headers.argsrepr) || '', text(o.headers.kwargsrepr) || ''].map((s) => s.replace(/^[([](.*?),?[)\]]$|^\{\}$/s, '$1'));
    return { system: 'Celery', name: o.headers.task, args: args.filter(Boolean).join(', ') }; // Celery's messages have no time
  }
  return { at: ['enqueued_at', 'enqueuedAt', 'created_at', 'createdAt', 'timestamp'].map((field) => timeOf(o[field])).find(Boolean) };
}

/**
 * Returns a job as a call.
 * @param {Job} job
 */
export function showJob({ name = '', args }) {
  return [h('strong', {}, show(encode(name.slice(0, shownArgs)))), args && h('span', 'muted', show(encode(`(${args.slice(0, shownArgs)}${args.length > shownArgs ? '…' : ''})`)))];
}
