// The consumer groups of a stream: their lag, their consumers and their pending entries.

import { must } from './api.js';
import { show } from './bytes.js';
import { dated, pageRows, record, timeOfId } from './collections.js';
import { h, table } from './dom.js';
import { count, duration, plural } from './format.js';
import { linkWith } from './route.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {{name: Bytes, consumers: number, pending: number, lag: number | null, last: string}} Group lag is null if the stream cannot tell */

/**
 * @typedef {object} GroupDetail
 * @property {Bytes} name
 * @property {Record<string, any>[]} consumers
 * @property {[string, Bytes, number, number][]} pending id, consumer, idle time and deliveries
 * @property {string | undefined} next
 */

const shownRows = 100;

/**
 * @param {any[][]} reply to XINFO GROUPS
 * @returns {Group[]}
 */
export function parseGroups(reply) {
  return reply.map(record).map((g) => ({ name: g.name, consumers: g.consumers, pending: g.pending, lag: g.lag, last: g['last-delivered-id'] }));
}

/** @param {Group} g */
export const lagOf = (g) => (g.lag === null ? 'unknown' : count(g.lag));

/**
 * @param {import('./live.js').Read} read
 * @param {number} db
 * @param {Bytes} key
 * @param {Bytes} name of the group
 * @param {string | undefined} from the first pending entry
 * @returns {Promise<GroupDetail>}
 */
export async function readGroup(read, db, key, name, from) {
  const [consumers, pending] = (await read(db, [['XINFO', 'CONSUMERS', key, name], ['XPENDING', key, name, from || '-', '+', pageRows + 1]])).map(must);
  return { name, consumers: consumers.map(record), pending: pending.slice(0, pageRows), next: pending.length > pageRows ? pending[pageRows][0] : undefined };
}

/**
 * @param {Group[]} groups
 * @param {GroupDetail | undefined} chosen
 */
export function showGroups(groups, chosen) {
  if (!chosen) return h('p', 'empty', 'This stream has no consumer groups.');
  /** @param {Bytes} name */
  const named = (name) => h('span', 'data clip', show(name.slice(0, 200)));
  /** @param {unknown[]} all */
  const omitted = (all) => all.length > shownRows && h('p', 'inset muted', `The first ${shownRows} of ${count(all.length)} are shown.`);
  const consumers = chosen.consumers.slice().sort((a, b) => b.pending - a.pending);
  return h('div', { class: 'scroll groups', tabindex: 0 },
    table(['*Group', '#Lag', '#Pending', '#Consumers', 'Has read up to'], groups.slice(0, shownRows).map((g) => [
      h('a', { href: linkWith({ group: g.name, from: undefined }), 'aria-current': g.name === chosen.name && 'true' }, named(g.name)),
      lagOf(g), count(g.pending), count(g.consumers), g.last === '0-0' ? 'nothing yet' : dated(g.last, timeOfId(g.last)),
    ])), omitted(groups),
    h('h3', {}, `${plural(consumers.length, 'consumer')} in `, show(chosen.name.slice(0, 200))),
    consumers.length > 0 && table(['*Consumer', '#Pending', '#Idle for'], consumers.slice(0, shownRows).map((c) => [
      named(c.name), count(c.pending), duration(c.idle),
    ])), omitted(consumers),
    h('h3', {}, chosen.pending.length > 0 ? 'Pending entries: delivered, and not acknowledged' : 'No pending entries'),
    chosen.pending.length > 0 && table(['Id', '*Consumer', '#Delivered', '#Deliveries'], chosen.pending.map(([id, consumer, idle, deliveries]) => [
      h('a', { class: 'data', href: linkWith({ view: undefined, group: undefined, order: 'reversed', from: id }) }, id), named(consumer), `${duration(idle)} ago`, count(deliveries),
    ])));
}
