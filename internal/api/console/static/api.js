// The requests to the node that has served the page. commands.go describes their form.

import { decode, encode, toTyped } from './bytes.js';
import { sentence } from './format.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {Array<Bytes | number>} Command */
/** @typedef {'failed' | 'denied' | 'refused' | 'unknown' | 'silent' | 'login'} Outcome */

/** Failure is an error reply, or a request without an answer, whose outcome is "silent". */
export class Failure extends Error {
  /**
   * @param {string} message
   * @param {Outcome} outcome
   */
  constructor(message, outcome) {
    super(message);
    this.outcome = outcome;
  }
}

/** @param {unknown} error */
export const outcomeOf = (error) => (error instanceof Failure ? error.outcome : 'failed');

/** @param {unknown} error */
export const explain = (error) => sentence(error instanceof Error ? error.message : String(error));

/**
 * Reports whether a change that ended with this error may have been made.
 * @param {unknown} error
 */
export const uncertain = (error) => ['unknown', 'silent'].includes(outcomeOf(error));

/** Who uses the page, and at which node. */
export const session = {
  node: '',
  user: '',
  /** @type {Bytes[]} the prefixes that the user may read */
  prefixes: [],
  /** @type {Record<string, boolean>} by the names in rights */
  may: {},
  /** Called when the node no longer accepts the login. */
  ended: () => {},
};

/** @type {Record<string, Command>} */
const rights = {
  overview: ['RAFTCASK', 'OVERVIEW'],
  trace: ['RAFTCASK', 'TRACE', 'START', 'key'],
  transfer: ['RAFTCASK', 'TRANSFER'],
  remove: ['RAFTCASK', 'REMOVE', 'node'],
  replace: ['RAFTCASK', 'REPLACE', 'old', 'new'],
  slowlog: ['SLOWLOG', 'GET'],
  clients: ['CLIENT', 'LIST'],
  select: ['SELECT', 1],
  dbsize: ['DBSIZE'],
  scan: ['SCAN', 0],
  leases: ['LEASE', 'LIST', 1],
  etcd: ['ETCD', 'INFO'],
  users: ['ACL', 'LIST'],
};

/**
 * Returns the rights that need a key. They are asked for one that the user may read.
 * @param {Bytes} key
 * @returns {Record<string, Command>}
 */
const rightsOn = (key) => ({ queues: ['RAFTCASK', 'QUEUES', key, 1], type: ['TYPE', key], leaseOfKey: ['CONSUL', 'GET', key] });

// The login stays in the tab's session storage. A cookie would also go to the other ports of the
// host, and with requests that other sites cause.
const storageKey = 'raftcask.login';

export const hasLogin = () => sessionStorage.getItem(storageKey) !== null;
export const forgetLogin = () => sessionStorage.removeItem(storageKey);

/**
 * @param {string} user
 * @param {string} password
 */
export const keepLogin = (user, password) => sessionStorage.setItem(storageKey, `Basic ${btoa(encode(`${user}:${password}`))}`);

/** Asks who is logged in, and what that user may do. */
export async function openSession() {
  const { node, user, prefixes } = await request('session');
  const asked = { ...rights, ...rightsOn(prefixes[0] || '') };
  const { may } = await send({ may: Object.values(asked) });
  Object.assign(session, { node, user, prefixes, may: Object.fromEntries(Object.keys(asked).map((name, i) => [name, may[i]])) });
}

/** @typedef {{signal?: AbortSignal, timeoutMS?: number}} RequestOptions */

/**
 * @param {string} route
 * @param {object} [body]
 * @param {RequestOptions} requestOptions
 * @returns {Promise<any>}
 */
export async function request(route, body, { signal, timeoutMS = 12000 } = {}) {
  const login = sessionStorage.getItem(storageKey);
  const abort = new AbortController();
  const stop = () => abort.abort();
  const timer = setTimeout(stop, signal && signal.aborted ? 0 : timeoutMS);
  if (signal) signal.addEventListener('abort', stop);
  let response, text;
  try {
    response = await fetch(`api/${route}`, {
      method: body ? 'POST' : 'GET',
      headers: { ...(body && { 'Content-Type': 'application/json' }), ...(login && { Authorization: login }) },
      body: body && JSON.stringify(body),
      signal: abort.signal,
    });
    text = await response.text();
  } catch {
    throw new Failure(`${session.node || 'the node'} does not answer`, 'silent');
  } finally {
    clearTimeout(timer);
    if (signal) signal.removeEventListener('abort', stop);
  }
  if (response.ok) return JSON.parse(text);
  if (response.status === 401) {
    session.ended();
    throw new Failure(text, 'login');
  }
  if (response.status >= 500) throw new Failure(`${session.node || 'the node'} does not answer (status ${response.status})`, 'silent'); // from a proxy
  throw new Failure(text, response.status === 403 ? 'denied' : 'refused');
}

/**
 * Runs commands in order, and asks whether the user may run others. An error reply becomes a
 * Failure among the replies.
 * @param {{run?: Command[], may?: Command[], cut?: number, db?: number, stale?: boolean}} what
 * @param {RequestOptions} [requestOptions]
 * @returns {Promise<{replies: any[], tookUS: number[], may: boolean[], ageMS: number}>}
 */
export async function send({ run = [], may = [], cut = 0, db = 0, stale = false }, requestOptions) {
  const select = db === 0 ? [] : [['SELECT', db]]; // if it fails, so do the commands after it
  const answer = await request('commands', { run: [...select, ...run].map((c) => c.map(String)), may: may.map((c) => c.map(String)), cut, stale }, requestOptions);
  /** @type {any[]} */
  const replies = (answer.replies || []).slice(select.length);
  return {
    replies: replies.map((r) => (r && r.error !== undefined ? new Failure(toTyped(r.error), r.outcome) : r)),
    tookUS: answer.took_us,
    may: answer.may,
    ageMS: answer.age_ms,
  };
}

/**
 * Returns a reply, or throws it if it is a Failure.
 * @param {any} reply
 */
export function must(reply) {
  if (reply instanceof Failure) throw reply;
  return reply;
}

/**
 * Runs one command, and throws if it fails.
 * @param {Command} command
 * @param {RequestOptions} [requestOptions]
 */
export async function call(command, requestOptions) {
  return must((await send({ run: [command] }, requestOptions)).replies[0]);
}

/**
 * Reads the reply to a subcommand of RAFTCASK.
 * @param {Bytes} reply
 */
export const json = (reply) => JSON.parse(decode(reply) || '');

/**
 * Waits for some time, and then for as long as the tab is hidden: nobody reads it then.
 * @param {number} ms
 */
export async function rest(ms) {
  await new Promise((resolve) => setTimeout(resolve, ms));
  while (document.hidden) {
    await new Promise((resolve) => document.addEventListener('visibilitychange', resolve, { once: true }));
  }
}
