// The choice of a database, with the number of keys in each.

import { Failure, must, session } from './api.js';
import { record } from './collections.js';
import { h, patch } from './dom.js';
import { count, plural } from './format.js';
import { keepCurrent } from './live.js';
import { link } from './route.js';

const databases = 16;

/** The bar shows etcd's keys like one more database. */
export const etcdDatabase = -1;

/** Returns the numbers of the databases that the user may look at. */
export const allDatabases = () => Array.from({ length: session.may.select ? databases : 1 }, (_, db) => db);

/**
 * Returns the database that an address names.
 * @param {import('./route.js').Params} params
 */
export const databaseOf = (params) => (/^(\d|1[0-5])$/.test(params.db || '') ? Number(params.db) : 0);

/**
 * Returns the parameter of an address for a database.
 * @param {number} db
 */
export const inDatabase = (db) => (db === 0 ? undefined : String(db));

/**
 * Counts the keys of all databases. The counts are NaN if the user may not ask.
 * @param {import('./live.js').Read} read
 * @returns {Promise<number[]>}
 */
export async function countKeys(read) {
  if (!session.may.dbsize) return allDatabases().map(() => NaN);
  const replies = await read(0, allDatabases().flatMap((db) => (db === 0 ? [['DBSIZE']] : [['SELECT', db], ['DBSIZE']])));
  return replies.filter((_, i) => i % 2 === 0).map(must);
}

/**
 * Returns a row of links: one for each database that has keys, and for the chosen one.
 * @param {AbortSignal} signal
 * @param {(db: number) => string} linkTo
 * @param {boolean} withEtcd
 */
export function newDatabaseBar(signal, linkTo, withEtcd = false) {
  const element = h('nav', { class: 'databases figures', id: 'databases', 'aria-label': 'Databases' });
  /** @type {number[]} */
  let counts = [];
  let chosen = 0;
  let etcdKeys = 0;
  function draw() {
    const shown = allDatabases().filter((db) => db === 0 || db === chosen || db < counts.length && counts[db] !== 0);
    patch(element, shown.map((db) => h('a', { href: linkTo(db), 'aria-current': db === chosen && 'true' },
      `Database ${db}`, counts[db] >= 0 && h('span', 'faint', plural(counts[db], 'key')))),
    (etcdKeys > 0 || chosen === etcdDatabase) && h('a', { href: link('etcd'), 'aria-current': chosen === etcdDatabase && 'true' }, 'etcd’s keys', h('span', 'faint', count(etcdKeys))),
    shown.length < counts.length && h('span', 'faint', 'The others are empty.'));
  }
  keepCurrent(signal, async (read) => {
    counts = await countKeys(read);
    const [info] = withEtcd && session.may.etcd ? await read(0, [['ETCD', 'INFO']]) : [];
    etcdKeys = !info || info instanceof Failure ? 0 : record(info).keys;
  }, draw, 3000);
  /** @param {number} db */
  const choose = (db) => {
    chosen = db;
    draw();
  };
  return { element, choose };
}
