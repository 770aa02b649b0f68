// The page of leases, with the keys that they hold, and of the locks of "raftcask lock".

import { Failure, must, session } from './api.js';
import { decode, encode, show, toTyped } from './bytes.js';
import { record } from './collections.js';
import { databaseOf, inDatabase, newDatabaseBar } from './databases.js';
import { h, patch, table } from './dom.js';
import { count, duration, plural } from './format.js';
import { prefixOf } from './keys.js';
import { keepCurrent, successive } from './live.js';
import { link, linkWith, pager } from './route.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {import('./live.js').Read} Read */

const pageLeases = 100;
const shownBytes = 200;

/**
 * @param {AbortSignal} signal
 * @returns {import('./route.js').Page}
 */
export function leasesPage(signal) {
  const parts = [...(session.may.leases ? [newLeases(signal)] : []), ...(session.may.scan ? [newLocks(signal)] : [])];
  return {
    element: h('div', 'stack', h('div', 'heading', h('h1', {}, 'Leases and locks'), h('p', {}, 'Who holds what, and for how long.')), parts.map((p) => p.element)),
    go: (params) => parts.forEach((p) => p.go(params)),
  };
}

/** @type {(db: number, key: Bytes) => HTMLElement} */
const keyLink = (db, key) => h('a', { class: 'data clip', href: link('keys', { db: inDatabase(db), key }) }, show(key.slice(0, shownBytes)));

/** @param {AbortSignal} signal */
function newLeases(signal) {
  const problem = h('div', 'inset');
  const body = h('div', 'figures');
  const pages = pager('after', 'next');
  const nextSignal = successive(signal);
  /** @param {import('./route.js').Params} params */
  const go = ({ after }) => keepCurrent(nextSignal(), async (read) => {
    /** @type {[string | null, any[][]]} */
    const [next, found] = must((await read(0, [['LEASE', 'LIST', pageLeases, ...(after === undefined ? [] : [after])]]))[0]);
    const paged = next !== null || after !== undefined;
    patch(body, found.length === 0 ? h('p', 'empty', `There is no lease ${paged ? 'on this page ' : ''}that this user may examine. A user whose ACL has limits sees only its own.`)
      : table(['*Keys', 'Holder', '#Ends in', '#Renewed for', 'Lease'], found.map(record).map((l) => [
        l.count === 0 ? h('span', 'faint', 'none') : [l.keys.map((/** @type {Bytes} */ key) => keyLink(0, key)), l.count > l.keys.length && h('span', 'faint', `and ${count(l.count - l.keys.length)} more`)],
        holder(l.owner, l.description), l.remaining < 0 ? 'never' : duration(l.remaining), l.ttl > 0 ? duration(l.ttl) : '–', h('span', 'data faint', l.id),
      ])),
    paged && h('div', 'foot', h('span', {}, `${plural(found.length, 'lease')} on this page`), pages.links(after, next === null ? undefined : next)));
  }, ({ notice }) => {
    patch(problem, notice);
    body.classList.toggle('past', Boolean(notice));
  });
  return { element: h('section', { class: 'panel', id: 'leases' }, h('div', 'title', h('h2', {}, 'Leases'), h('span', 'muted', 'with Consul’s sessions and locks')), problem, body), go };
}

/**
 * @param {Bytes} owner the user who has asked for the lease
 * @param {Bytes} description JSON, if the lease is a session of Consul's API
 */
function holder(owner, description) {
  let about = '';
  try {
    const { Name, Node } = JSON.parse(decode(description) || '');
    about = [Name, Node].filter((text) => typeof text === 'string' && text !== '').join(' on ');
  } catch {
    // The lease is no session.
  }
  return [show(owner), about && h('small', {}, show(encode(about.slice(0, 60))))];
}

// A lock is known by a second key with this ending, which counts its holders (package client/lock).
const tokenSuffix = ':token';
// The lock's key has a random text, a space, and up to 256 bytes that describe the holder.
const randomPart = /^[A-Z2-7]{26} (?=[^])/;
const maxIdBytes = 26 + 1 + 256;
// No order leads to such keys. One search looks at searchSteps times stepKeys keys at most.
const stepKeys = 10000;
const searchSteps = 10;
const maxLocks = 200;
const searchEveryMS = 10000;

/**
 * Searches a part of a database for the names of locks.
 * @param {Read} read
 * @param {number} db
 * @param {Bytes} prefix
 * @param {string} cursor of SCAN
 */
async function findLocks(read, db, prefix, cursor) {
  /** @type {Set<Bytes>} */
  const names = new Set();
  const pattern = `${prefix.replace(/[*?[\]\\]/g, '\\$&')}*${tokenSuffix}`;
  let next = cursor;
  for (let step = 0; step < searchSteps && names.size < maxLocks && (step === 0 || next !== '0'); step++) {
    /** @type {[string, Bytes[]]} */
    const [after, found] = must((await read(db, [['SCAN', next, 'MATCH', pattern, 'COUNT', step === 0 ? stepKeys / 10 : stepKeys, 'TYPE', 'string']]))[0]);
    found.map((key) => key.slice(0, -tokenSuffix.length)).filter((key) => session.prefixes.some((p) => key.startsWith(p))).forEach((key) => names.add(key));
    next = after;
  }
  return { names: [...names].sort(), next: next === '0' ? undefined : next };
}

/**
 * Returns the locks among the names that somebody holds.
 * @param {Read} read
 * @param {number} db
 * @param {Bytes[]} names
 */
async function readLocks(read, db, names) {
  const ttls = await read(db, names.map((key) => ['PTTL', key]));
  const held = names.map((key, i) => ({ key, ttlMS: must(ttls[i]) })).filter((l) => l.ttlMS >= 0).slice(0, 10 * maxLocks);
  const replies = await read(db, held.flatMap(({ key }) => [['GETRANGE', key, 0, maxIdBytes - 1], ['GETRANGE', key + tokenSuffix, 0, 63]]));
  return held.map((l, i) => ({ ...l, holder: replies[2 * i], token: replies[2 * i + 1] }))
    .filter((l) => !(l.holder instanceof Failure) && l.holder !== '' && /^\d{1,19}$/.test(l.token));
}

/** @param {AbortSignal} signal */
function newLocks(signal) {
  const databases = newDatabaseBar(signal, (db) => linkWith({ db: inDatabase(db), cursor: undefined }));
  const search = h('input', { id: 'filter', class: 'data', type: 'search', placeholder: 'Locks that begin with…', 'aria-label': 'Prefix of the locks', spellcheck: 'false', autocomplete: 'off', autocapitalize: 'off' });
  search.addEventListener('change', () => location.replace(linkWith({ prefix: prefixOf(search.value) || undefined, cursor: undefined })));
  const problem = h('div', 'inset');
  const body = h('div', 'figures');
  const pages = pager('cursor', 'further');
  const nextSignal = successive(signal);
  /** @param {import('./route.js').Params} params */
  function go(params) {
    const [db, { prefix = '', cursor }] = [databaseOf(params), params];
    databases.choose(db);
    search.value = toTyped(prefix);
    /** @type {{names: Bytes[], next: string | undefined}} */
    let found;
    let searched = 0;
    keepCurrent(nextSignal(), async (read) => {
      if (Date.now() - searched > searchEveryMS) [found, searched] = [await findLocks(read, db, prefix, cursor || '0'), Date.now()];
      const locks = await readLocks(read, db, found.names);
      if (found.names.length > maxLocks) found.names = locks.map((l) => l.key); // the free ones wait for the next search
      const partial = found.next !== undefined || cursor !== undefined;
      patch(body, locks.length === 0 ? h('p', 'empty', `Nobody holds a lock ${partial ? 'among the keys that were searched' : `in database ${db}`}${prefix && ' with this prefix'}.`)
        : table(['*Lock', 'Holder', '#Fencing token', '#Ends in'], locks.map((l) => [keyLink(db, l.key), h('span', 'data clip', show(l.holder.replace(randomPart, ''))), l.token, duration(l.ttlMS)])),
      partial && h('div', 'foot', h('span', {}, 'Only a part of the keys was searched. A prefix with up to 1,000 keys is searched at once.'), pages.links(cursor, found.next)));
    }, ({ notice }) => {
      patch(problem, notice);
      body.classList.toggle('past', Boolean(notice));
    });
  }
  return {
    element: h('section', { class: 'panel', id: 'locks' }, h('div', 'title', h('h2', {}, 'Locks'), h('span', 'muted', 'of raftcask lock and the Go SDK')), h('div', 'controls', databases.element, search), problem, body),
    go,
  };
}
