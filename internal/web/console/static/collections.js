// How each type of collection is read in pages, and laid out as a table.

import { show } from './bytes.js';
import { h } from './dom.js';
import { count, size } from './format.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {Bytes | {head: Bytes, length: number}} Cell a long string comes without its end */
/** @typedef {{headings: string[], rows: import('./dom.js').Child[][], next: string | undefined}} Sheet */

/**
 * @typedef {object} Kind
 * @property {string} name
 * @property {string} one
 * @property {string} [many]
 * @property {string} length the command that counts
 * @property {(key: Bytes, from: string | undefined) => import('./api.js').Command} read
 * @property {(reply: any, from: string | undefined, length: number) => Sheet} sheet
 */

const pageRows = 50;

/** @param {Cell} c */
const cell = (c) => h('span', 'data', typeof c === 'string' ? show(c) : [show(c.head), h('span', 'faint', ` … ${size(c.length)}`)]);

/** @param {Cell[]} flat */
const pairs = (flat) => flat.flatMap((first, i) => (i % 2 === 0 ? [[first, flat[i + 1]]] : []));

/** @param {string | undefined} from */
const rank = (from) => (/^\d{1,15}$/.test(from || '') ? Number(from) : 0);

/** @type {(from: string | undefined, length: number) => string | undefined} */
const nextRank = (from, length) => (rank(from) + pageRows < length ? String(rank(from) + pageRows) : undefined);

/** @param {string} cursor */
const nextCursor = (cursor) => (cursor === '0' ? undefined : cursor);

/** @type {Record<string, Kind | undefined>} by the reply to TYPE */
export const collections = {
  hash: {
    name: 'hash', one: 'field', length: 'HLEN',
    read: (key, from) => ['HSCAN', key, from || 0, 'COUNT', pageRows],
    sheet: ([cursor, flat]) => ({ headings: ['Field', 'Value'], rows: pairs(flat).map((pair) => pair.map(cell)), next: nextCursor(cursor) }),
  },
  set: {
    name: 'set', one: 'member', length: 'SCARD',
    read: (key, from) => ['SSCAN', key, from || 0, 'COUNT', pageRows],
    sheet: (/** @type {[string, Cell[]]} */ [cursor, members]) => ({ headings: ['Member'], rows: members.map((m) => [cell(m)]), next: nextCursor(cursor) }),
  },
  list: {
    name: 'list', one: 'element', length: 'LLEN',
    read: (key, from) => ['LRANGE', key, rank(from), rank(from) + pageRows - 1],
    sheet: (/** @type {Cell[]} */ elements, from, length) => ({
      headings: ['#Index', 'Element'], rows: elements.map((e, i) => [count(rank(from) + i), cell(e)]), next: nextRank(from, length),
    }),
  },
  zset: {
    name: 'sorted set', one: 'member', length: 'ZCARD',
    read: (key, from) => ['ZRANGE', key, rank(from), rank(from) + pageRows - 1, 'WITHSCORES'],
    sheet: (reply, from, length) => ({
      headings: ['#Rank', 'Member', '#Score'], rows: pairs(reply.flat()).map((pair, i) => [count(rank(from) + i), ...pair.map(cell)]), next: nextRank(from, length),
    }),
  },
  stream: {
    name: 'stream', one: 'entry', many: 'entries', length: 'XLEN',
    read: (key, from) => ['XRANGE', key, from || '-', '+', 'COUNT', pageRows + 1],
    sheet: (/** @type {[string, Cell[]][]} */ entries) => ({
      headings: ['Id', 'Fields'],
      rows: entries.slice(0, pageRows).map(([id, flat]) => [h('span', 'data whole', id), pairs(flat).map(([name, value]) => h('div', {}, h('span', 'muted', cell(name)), ' ', cell(value)))]),
      next: entries.length > pageRows ? entries[pageRows][0] : undefined,
    }),
  },
};
