// How each type of collection is read in pages, and laid out as a table.

import { encode, indent, show, showJSON } from './bytes.js';
import { now } from './cluster.js';
import { h } from './dom.js';
import { count, duration, moment, relative, size } from './format.js';
import { jobOf, showJob, timeOf } from './jobs.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {Bytes | {head: Bytes, length: number, job?: import('./jobs.js').Job}} Cell a long string comes without its end, and a job with its description */
/** @typedef {(c: Cell) => import('./dom.js').Leaf} Member shows a cell that can be opened */
/** @typedef {{headings: string[], rows: (member: Member) => import('./dom.js').Child[][], next: string | undefined, timed?: boolean}} Sheet */
/** @typedef {{from: string | undefined, reversed: boolean}} Start where a page begins, and in which direction it goes */

/**
 * @typedef {object} Kind
 * @property {string} name
 * @property {string} one
 * @property {string} [many]
 * @property {string} length the command that counts
 * @property {[string, string]} [ends] the names of the usual order and of the reversed one
 * @property {number} cut how much of a member is read
 * @property {(key: Bytes, start: Start) => import('./api.js').Command} read
 * @property {(key: Bytes, reply: any) => import('./api.js').Command | undefined} [times] asks when the members of a page expire
 * @property {(reply: any, start: Start, length: number, times?: number[]) => Sheet} sheet
 */

export const pageRows = 50;
export const memberBytes = 16384;
// A member that is longer is shown in one line, and can be opened.
const lineBytes = 160;

/** @param {Cell} c */
export const headOf = (c) => (typeof c === 'string' ? c : c.head);

/** @param {Cell} c */
const isCut = (c) => headOf(c).length < c.length;

/** @param {Cell} c */
export const cell = (c) => h('span', 'data', show(headOf(c).slice(0, lineBytes)), (isCut(c) || c.length > lineBytes) && h('span', 'faint', ` … ${size(c.length)}`));

/** @param {Cell} c */
const jsonOf = (c) => (!isCut(c) && /^\s*[[{]/.test(headOf(c)) ? indent(headOf(c)) : null);

/**
 * Returns a member in one line. If there is more to see, the line can be opened; see wholeMember.
 * @param {Cell} c
 * @param {number} index by which the caller finds the member again
 */
export function briefMember(c, index) {
  const isJSON = jsonOf(c) !== null;
  if (!isJSON && c.length <= lineBytes) return cell(c);
  const job = jobOf(c);
  const start = headOf(c).slice(0, 2 * lineBytes);
  return h('details', { 'data-member': index }, h('summary', {},
    h('span', 'data clip', job.name ? showJob(job) : (isJSON ? showJSON : show)(start), job.error && h('span', 'failure', show(encode(job.error.slice(0, lineBytes))))),
    job.at !== undefined && h('span', { class: 'faint', title: `Enqueued ${moment(job.at)}` }, relative(job.at - now()))));
}

/** @param {Cell} c */
export function wholeMember(c) {
  const json = jsonOf(c);
  return h('pre', {}, json === null ? show(headOf(c), true) : showJSON(json), isCut(c) && h('span', 'faint', ` … ${size(c.length)}`));
}

/**
 * @template T
 * @param {T[]} flat
 */
export const pairs = (flat) => flat.flatMap((first, i) => (i % 2 === 0 ? [[first, flat[i + 1]]] : []));

/**
 * Turns a reply that is a map into an object.
 * @param {any[]} flat
 * @returns {Record<string, any>}
 */
export const record = (flat) => Object.fromEntries(pairs(flat));

/**
 * Returns the time of a stream's entry, unless its writer has chosen an id that is no time.
 * @param {string} id
 */
export const timeOfId = (id) => (/^\d{13}-/.test(id) ? timeOf(id.slice(0, 13)) : undefined);

/**
 * Shows a number or an id, and the time that it stands for.
 * @param {string} text
 * @param {number | undefined} at
 */
export const dated = (text, at) => [h('span', 'data whole', text), at !== undefined && h('small', { class: 'whole', title: moment(at) }, relative(at - now()))];

/** @param {string} type the reply to TYPE */
export const typeTag = (type) => h('span', `tag type ${type}`, type);

/** @param {Start} start */
const rank = ({ from = '' }) => (/^\d{1,15}$/.test(from) ? Number(from) : 0);

/** @type {(start: Start, length: number) => string | undefined} */
const nextRank = (start, length) => (rank(start) + pageRows < length ? String(rank(start) + pageRows) : undefined);

/** @type {(start: Start, length: number, row: number) => string} */
const position = (start, length, row) => count(start.reversed ? length - 1 - rank(start) - row : rank(start) + row);

/** @param {string} cursor */
const nextCursor = (cursor) => (cursor === '0' ? undefined : cursor);

/** @param {number} ms an answer of HPTTL; -2 for a field whose name was cut off, or that has just gone */
const fieldExpiry = (ms) => h('span', ms >= 0 ? 'whole' : 'faint', ms >= 0 ? `in ${duration(ms)}` : ms === -1 && 'never');

/** @type {Record<string, Kind | undefined>} by the reply to TYPE */
export const collections = {
  hash: {
    name: 'hash', one: 'field', length: 'HLEN', cut: memberBytes,
    read: (key, { from }) => ['HSCAN', key, from || 0, 'COUNT', pageRows],
    times: (key, /** @type {[string, Cell[]]} */ [, flat]) => (flat.length > 0 ? ['HPTTL', key, 'FIELDS', flat.length / 2, ...pairs(flat).map(([field]) => headOf(field))] : undefined),
    sheet: (/** @type {[string, Cell[]]} */ [cursor, flat], _start, _length, times = []) => {
      const timed = times.some((ms) => ms >= 0);
      return {
        headings: ['Field', '*Value', ...(timed ? ['#Expires'] : [])], next: nextCursor(cursor), timed,
        rows: (member) => pairs(flat).map(([field, value], i) => [cell(field), member(value), ...(timed ? [fieldExpiry(times[i])] : [])]),
      };
    },
  },
  set: {
    name: 'set', one: 'member', length: 'SCARD', cut: memberBytes,
    read: (key, { from }) => ['SSCAN', key, from || 0, 'COUNT', pageRows],
    sheet: (/** @type {[string, Cell[]]} */ [cursor, members]) => ({ headings: ['*Member'], rows: (member) => members.map((m) => [member(m)]), next: nextCursor(cursor) }),
  },
  list: {
    name: 'list', one: 'element', length: 'LLEN', ends: ['Head', 'Tail'], cut: memberBytes,
    read: (key, start) => ['LRANGE', key, ...(start.reversed ? [-rank(start) - pageRows, -rank(start) - 1] : [rank(start), rank(start) + pageRows - 1])],
    sheet: (/** @type {Cell[]} */ elements, start, length) => ({
      headings: ['#Index', '*Element'], next: nextRank(start, length),
      rows: (member) => (start.reversed ? elements.slice().reverse() : elements).map((e, i) => [position(start, length, i), member(e)]),
    }),
  },
  zset: {
    name: 'sorted set', one: 'member', length: 'ZCARD', ends: ['Lowest', 'Highest'], cut: memberBytes,
    read: (key, start) => ['ZRANGE', key, rank(start), rank(start) + pageRows - 1, ...(start.reversed ? ['REV'] : []), 'WITHSCORES'],
    sheet: (reply, start, length) => ({
      headings: ['#Rank', '*Member', '#Score'], next: nextRank(start, length),
      rows: (member) => pairs(reply.flat()).map(([m, score], i) => [position(start, length, i), member(m), dated(plainScore(score), timeOf(score))]),
    }),
  },
  stream: {
    name: 'stream', one: 'entry', many: 'entries', length: 'XLEN', ends: ['Newest', 'Oldest'], cut: 4096, // an entry has many fields
    read: (key, { from, reversed }) => [...(reversed ? ['XRANGE', key, from || '-', '+'] : ['XREVRANGE', key, from || '+', '-']), 'COUNT', pageRows + 1],
    sheet: (/** @type {[string, Cell[]][]} */ entries) => ({
      headings: ['Id', '*Fields'], next: entries.length > pageRows ? entries[pageRows][0] : undefined,
      rows: (member) => entries.slice(0, pageRows).map(([id, flat]) => [
        dated(id, timeOfId(id)), h('div', 'fields', pairs(flat).map(([name, value]) => [h('span', 'muted', cell(name)), member(value)])),
      ]),
    }),
  },
};

/**
 * Writes a score without an exponent, where that is short.
 * @param {string} score
 */
export const plainScore = (score) => (Number.isFinite(Number(score)) ? String(Number(score)) : score.toLowerCase().replace('+', ''));
