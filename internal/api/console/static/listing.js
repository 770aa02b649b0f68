// Reads one page of folders and keys, and the type, length and time to live of those keys.

import { Failure, must, session } from './api.js';
import { collections } from './collections.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {import('./live.js').Read} Read */
/** @typedef {{db: number, prefix: Bytes, separator: Bytes | undefined, after: Bytes | undefined}} Place no separator: the keys decide */
/** @typedef {{key: Bytes, revision: number}} Entry a folder has revision 0 */
/** @typedef {{entries: Entry[], next: Bytes | undefined}} Listing next is where the following page begins */
/** @typedef {{revision: number, type: string, length: number, expires: number, leased: boolean}} Detail expires is 0 for never */

const pageKeys = 100;
// A page takes at most this many RANGEs. Each one passes at least one folder, however large.
const maxRanges = 8;
// These always end a folder.
const strong = /[:/]/;
// These are also parts of ordinary names, so they end a folder only if it gets minFolder entries.
const weak = /[-._|#]/;
const minFolder = 20;
// Added to a folder, this is above its keys. One that is higher still is folded into it again.
const pastFolder = '\xff'.repeat(8);
// Only CONSUL GET tells a key's lease, and it reads the value too.
const maxLeasedBytes = 16384;

/**
 * Splits a key or a prefix into the names of its folders.
 * @param {Bytes} key
 * @param {Bytes | undefined} separator
 * @returns {Bytes[]}
 */
export function foldersOf(key, separator) {
  if (separator === undefined) return key.slice(0, Math.max(key.lastIndexOf(':'), key.lastIndexOf('/')) + 1).match(/[^:/]*[:/]/g) || [];
  return separator === '' ? [] : key.split(separator).slice(0, -1).map((name) => name + separator);
}

/**
 * Returns the names of the folders that lead to a place.
 * @param {Place} place
 */
export function pathOf({ prefix, separator }) {
  const names = foldersOf(prefix, separator);
  const last = prefix.slice(names.join('').length);
  return separator === undefined && weak.test(last.slice(-1)) ? [...names, last] : names;
}

/**
 * @param {Read} read
 * @param {Place} place
 * @returns {Promise<Listing>}
 */
export async function readListing(read, { db, prefix, separator, after }) {
  /** @type {Entry[]} */
  let entries = [];
  let cutAt = separator === undefined ? (prefix.endsWith('/') ? '/' : ':') : separator;
  let more = true;
  for (let i = 0; more && entries.length < pageKeys && i < maxRanges; i++) {
    const from = entries.length > 0 ? behind(entries[entries.length - 1]) : after;
    const range = ['RANGE', prefix, 'COUNT', pageKeys, 'NOVALUES', ...(from === undefined ? [] : ['AFTER', from]), ...(cutAt ? ['SEPARATOR', cutAt] : [])];
    /** @type {[number, number, [Bytes, null, number][]]} */
    const [, left, found] = must((await read(db, [range]))[0]);
    more = left === 1;
    entries.push(...found.map(([key, , revision]) => ({ key, revision })));
    if (separator !== undefined || entries.length === 0) break;
    entries = foldCrowds(foldStrong(entries, prefix), prefix);
    if (entries[entries.length - 1].key.endsWith('/')) cutAt = '/';
    if (entries[entries.length - 1].key.endsWith(':')) cutAt = ':';
  }
  const page = entries.slice(0, pageKeys);
  return { entries: page, next: more || entries.length > pageKeys ? behind(page[page.length - 1]) : undefined };
}

/** @param {Entry} e */
const behind = (e) => (e.revision === 0 ? e.key + pastFolder : e.key);

/**
 * Replaces the entries that have a strong separator after the prefix with their folders.
 * @param {Entry[]} entries
 * @param {Bytes} prefix
 */
function foldStrong(entries, prefix) {
  return entries.map((e) => {
    const at = e.key.slice(prefix.length).search(strong);
    return at < 0 ? e : { key: e.key.slice(0, prefix.length + at + 1), revision: 0 };
  }).filter((e, i, all) => i === 0 || e.key !== all[i - 1].key);
}

/**
 * Replaces each crowd of entries that agree up to a weak separator, as Celery's results do, with
 * one folder. Its name is as long as they agree.
 * @param {Entry[]} entries
 * @param {Bytes} prefix
 */
function foldCrowds(entries, prefix) {
  const folded = [];
  for (let i = 0, end = 1; i < entries.length; i = end++) {
    const { key } = entries[i];
    const at = key.slice(prefix.length + 1).search(weak);
    const start = key.slice(0, prefix.length + at + 2);
    while (at >= 0 && end < entries.length && entries[end].key.startsWith(start)) end++;
    if (end - i < minFolder) {
      folded.push(...entries.slice(i, end));
      continue;
    }
    let length = commonPrefix(key, entries[end - 1].key).length;
    while (!weak.test(key[length - 1])) length--;
    folded.push({ key: key.slice(0, length), revision: 0 });
  }
  return folded;
}

/**
 * @param {Bytes} a
 * @param {Bytes} b
 */
export function commonPrefix(a, b) {
  let length = 0;
  while (length < a.length && a[length] === b[length]) length++;
  return a.slice(0, length);
}

/**
 * Returns the details of keys. It asks only about those that were written since they were known.
 * @param {Read} read
 * @param {number} db
 * @param {Entry[]} entries
 * @param {Map<Bytes, Detail>} known
 */
export async function readDetails(read, db, entries, known) {
  const current = new Map([...known].filter(([key, d]) => entries.some((e) => e.key === key && e.revision === d.revision)));
  const keys = session.may.type ? entries.filter((e) => e.revision !== 0 && !current.has(e.key)) : [];
  const types = await read(db, keys.map((e) => ['TYPE', e.key]));
  const replies = await read(db, keys.flatMap((e, i) => [['PTTL', e.key], [(collections[types[i]] || { length: 'STRLEN' }).length, e.key]]));
  const fresh = keys.flatMap(({ key, revision }, i) => {
    const [ttl, length] = replies.slice(2 * i, 2 * i + 2).map((reply) => (reply instanceof Failure ? NaN : reply));
    return must(types[i]) === 'none' ? [] : [{ key, revision, type: types[i], length, expires: ttl >= 0 ? Date.now() + ttl : 0, leased: false }];
  });
  const asked = db === 0 && session.may.leaseOfKey ? fresh.filter((d) => d.type !== 'string' || d.length <= maxLeasedBytes) : [];
  if (asked.length > 0) {
    const [reply] = await read(db, [['CONSUL', 'GET', ...asked.map((d) => d.key)]], 36);
    if (!(reply instanceof Failure)) asked.forEach((d, i) => Object.assign(d, { leased: reply[1][i][6] !== '' }));
  }
  fresh.forEach((d) => current.set(d.key, d));
  return current;
}
