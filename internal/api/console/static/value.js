// The key that is chosen in the browser: its facts, and its value or a page of its collection.

import { Failure, must, outcomeOf, send } from './api.js';
import { decode, dump, indent, isText, show, showJSON, toTyped } from './bytes.js';
import { briefMember, collections, record, wholeMember } from './collections.js';
import { databaseOf } from './databases.js';
import { copyButton, facts, h, patch, table } from './dom.js';
import { confirmDelete, maxValueBytes, openEditor } from './edit.js';
import { count, duration, plural, size } from './format.js';
import { parseGroups, readGroup, showGroups } from './groups.js';
import { keepCurrent, successive } from './live.js';
import { linkWith, pager } from './route.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {import('./route.js').Params} Params */
/** @typedef {import('./live.js').Read} Read */
/** @typedef {Record<'edit' | 'delex' | 'del' | 'ttl' | 'range' | 'leaseOfKey' | 'lease' | 'groups' | 'times', boolean>} Rights */

/**
 * @typedef {object} Item
 * @property {string} type
 * @property {number} ttlMS -1: it has no time to live; NaN: the user may not ask
 * @property {number} revision 0: not known
 * @property {number} length bytes of a string, members of a collection
 * @property {string} [leaseID] '' for none; missing if the user may not ask
 * @property {Record<string, any>} [lease] the reply to LEASE INFO, and whether the keys outlive the lease; missing if the user may not examine it
 * @property {Bytes} [value] of a string; only its beginning if it is long
 * @property {import('./collections.js').Sheet} [sheet]
 * @property {import('./groups.js').Group[]} [groups]
 * @property {import('./groups.js').GroupDetail} [group]
 */

// How much of a value is shown if it is too long to be edited.
const headBytes = 16384;

/** Takes out of an address all that belongs to one key. */
export const withoutKey = { key: undefined, view: undefined, from: undefined, order: undefined, group: undefined };

/** @param {AbortSignal} signal */
export function newValuePane(signal) {
  const title = h('div', 'name');
  const copyKey = copyButton('copy-key', 'Copy key', () => textOf(params.key || ''));
  const copyValue = copyButton('copy-value', 'Copy value', () => textOf(item && item.value || ''));
  const edit = h('button', { id: 'edit', click: () => item && openEditor(version(item), signal) }, 'Edit…');
  const remove = h('button', { id: 'delete', class: 'risky', click: () => item && confirmDelete(version(item), collections[item.type], signal) }, 'Delete…');
  const problem = h('div', 'inset');
  const about = h('div', 'about figures');
  const body = h('div', { class: 'figures', id: 'value' });
  const head = h('div', 'title', title, copyKey, copyValue, edit, remove);
  const element = h('section', { class: 'panel value', 'aria-label': 'Value' }, head, problem, about, body);

  /** @type {Params} */
  let params = {};
  /** @type {Item | undefined} */
  let item;
  /** @type {Rights | undefined} */
  let may;
  /** @type {import('./collections.js').Cell[]} those on the page */
  let members = [];
  /** @type {unknown} what the body shows, if that is a string */
  let drawn;
  const pages = pager('from', 'more');
  const nextSignal = successive(signal);

  /** @param {Item} i */
  const version = (i) => ({ db: databaseOf(params), key: params.key || '', value: i.value || '', revision: i.revision, ttlMS: i.leaseID ? NaN : i.ttlMS });
  const isPaused = () => body.querySelector('details[open]') !== null;

  body.addEventListener('toggle', ({ target }) => {
    if (!(target instanceof HTMLDetailsElement)) return;
    if (target.open && target.children.length === 1) target.append(wholeMember(members[Number(target.dataset.member)]));
    body.classList.toggle('paused', isPaused());
  }, true);

  function draw() {
    const shown = item && item.type !== 'none' ? item : undefined;
    const isWhole = shown && shown.value !== undefined && shown.length <= maxValueBytes;
    copyValue.hidden = !isWhole;
    edit.hidden = !isWhole || !may || !may.edit;
    remove.hidden = !shown || !may || !(shown.type === 'string' ? may.delex && shown.revision > 0 : may.del);
    about.hidden = !shown;
    patch(about, shown && [summary(shown), views(shown, params)]);
    if (shown && isPaused()) return; // a busy queue must not move the job that somebody reads
    const showing = shown && shown.value !== undefined ? `${params.view} ${shown.length} ${shown.value}` : undefined;
    if (showing === undefined || showing !== drawn) patch(body, content(shown));
    drawn = showing;
    body.classList.remove('paused');
  }

  /** @param {Item | undefined} shown */
  function content(shown) {
    if (params.key === undefined) return h('p', 'empty', 'Choose a key to see its value.');
    if (!item) return !problem.hasChildNodes() && h('p', 'empty', 'Loading…');
    if (!shown) return h('p', 'empty', 'This key does not exist.');
    if (shown.value !== undefined) return showString(shown.value, shown.length, params.view);
    /** @type {(rows: number, next: string | undefined) => HTMLElement} */
    const foot = (rows, next) => h('div', 'foot', h('span', {}, `${count(rows)} on this page`, h('span', 'pause', ' · paused while a member is open')), pages.links(params.from, next));
    if (!shown.sheet) return [showGroups(shown.groups || [], shown.group), shown.group && shown.group.pending.length > 0 && foot(shown.group.pending.length, shown.group.next)];
    members = [];
    const rows = shown.sheet.rows((c) => briefMember(c, members.push(c) - 1));
    return [rows.length > 0 ? table(shown.sheet.headings, rows) : h('p', 'empty', 'This page is empty.'), foot(rows.length, shown.sheet.next)];
  }

  /**
   * @param {Params} next
   * @param {string} back the link to the list alone
   */
  function go(next, back) {
    /** @param {string[]} names */
    const differs = (...names) => names.some((name) => next[name] !== params[name]);
    const [otherKey, moved] = [differs('db', 'key'), differs('db', 'key', 'from', 'order', 'view', 'group')];
    if (differs('db', 'key', 'order', 'view', 'group')) pages.forget();
    if (otherKey) item = may = undefined;
    params = next;
    head.hidden = next.key === undefined;
    patch(title, h('a', { class: 'back', href: back }, '← Keys'), h('h2', 'data', show(next.key || '')));
    if (moved) load();
    if (otherKey || !moved) draw();
  }

  function load() {
    const wanted = nextSignal();
    const { key } = params;
    patch(problem);
    if (key === undefined) return;
    let first = true;
    keepCurrent(wanted, async (read) => {
      const rights = may || await askRights(key, wanted);
      item = await readItem(read, params, rights, first ? undefined : item);
      may = rights;
      if (first) patch(body); // closes the open members, and scrolls to the top
      if (first) drawn = undefined;
      first = false;
    }, ({ error, notice }) => {
      if (outcomeOf(error) === 'denied' || error && first) item = may = undefined;
      element.classList.toggle('stale', Boolean(notice));
      patch(problem, notice);
      draw();
    });
  }

  /** @param {boolean} said whether the page says already that its data is not current */
  const quiet = (said) => problem.toggleAttribute('hidden', said);
  return { element, go, quiet };
}

/**
 * Returns bytes as text for the clipboard, with escapes if they are no text.
 * @param {Bytes} bytes
 */
const textOf = (bytes) => decode(bytes) || toTyped(bytes);

/**
 * @param {Bytes} key
 * @param {AbortSignal} signal
 * @returns {Promise<Rights>}
 */
async function askRights(key, signal) {
  const { may: [edit, delex, del, ttl, range, leaseOfKey, lease, groups, times] } = await send({
    may: [['SET', key, '', 'IFREV', 1], ['DELEX', key, 'IFREV', 1], ['DEL', key], ['PTTL', key], ['RANGE', key], ['CONSUL', 'GET', key], ['LEASE', 'INFO', 'id'], ['XINFO', 'GROUPS', key], ['HPTTL', key, 'FIELDS', 1, '']],
  }, { signal });
  return { edit, delex, del, ttl, range, leaseOfKey, lease, groups, times };
}

/**
 * @param {Read} read
 * @param {Params} params
 * @param {Rights} may
 * @param {Item | undefined} before it is kept if the key still has its revision
 * @returns {Promise<Item>}
 */
async function readItem(read, params, may, before) {
  const [db, key] = [databaseOf(params), params.key || ''];
  // Only RANGE tells a revision without the value. It comes first: a delete must not rest on a
  // revision that is newer than what was shown.
  const replies = await read(db, [...(may.range ? [['RANGE', key, 'COUNT', 1, 'NOVALUES']] : []), ['TYPE', key], ...(may.ttl ? [['PTTL', key]] : [])]);
  const [first] = may.range ? must(replies.shift())[2] : [];
  const [type, ttlMS = NaN] = replies.map(must);
  const revision = first && first[0] === key ? first[2] : 0;
  if (type === 'none') return { type, ttlMS, revision, length: 0 };

  const unchanged = before && revision > 0 && before.revision === revision && before.type === type && type !== 'stream' && !(before.sheet && before.sheet.timed); // times change without a write
  /** @type {Item} */
  const item = unchanged ? { ...before, ttlMS } : { type, ttlMS, revision, ...await (type === 'string' ? readString(read, db, key) : readCollection(read, params, type, may)) };
  if (db !== 0) item.leaseID = ''; // only database 0 has leases
  if (item.leaseID === undefined && may.leaseOfKey) item.leaseID = must((await read(db, [['CONSUL', 'GET', key]], 36))[0])[1][0][6];
  if (item.leaseID && may.lease) {
    const [info, asSession] = await read(db, [['LEASE', 'INFO', item.leaseID], ['CONSUL', 'SESSION', item.leaseID]]);
    const known = !(info instanceof Failure || asSession instanceof Failure) && asSession[1].length > 0;
    item.lease = known ? { ...record(info), releases: asSession[1][0][3] === 1 } : undefined;
  }
  return item;
}

/**
 * @param {Read} read
 * @param {number} db
 * @param {Bytes} key
 */
async function readString(read, db, key) {
  const length = must((await read(db, [['STRLEN', key]]))[0]);
  if (length > maxValueBytes) return { length, value: must((await read(db, [['GETRANGE', key, 0, headBytes - 1]]))[0]) };
  const [value, revision] = must((await read(db, [['GETREV', key]]))[0]);
  return value === null ? { type: 'none', length: 0 } : { value, revision, length: value.length };
}

/**
 * @param {Read} read
 * @param {Params} params
 * @param {string} type
 * @param {Rights} may
 */
async function readCollection(read, params, type, may) {
  const [db, key, kind] = [databaseOf(params), params.key || '', collections[type]];
  if (!kind) throw new Error(`the console cannot show a ${type}`);
  const groups = type === 'stream' && may.groups ? parseGroups(must((await read(db, [['XINFO', 'GROUPS', key]]))[0])) : undefined;
  if (groups && params.view === 'groups') {
    const chosen = groups.find((g) => g.name === params.group) || groups[0];
    return { length: must((await read(db, [[kind.length, key]]))[0]), groups, group: chosen && await readGroup(read, db, key, chosen.name, params.from) };
  }
  const start = { from: params.from, reversed: params.order === 'reversed' };
  const [length, page] = (await read(db, [[kind.length, key], kind.read(key, start)], kind.cut)).map(must);
  const asked = may.times && kind.times && kind.times(key, page);
  const [times] = asked ? await read(db, [asked]) : [];
  return { length, groups, sheet: kind.sheet(page, start, length, Array.isArray(times) ? times : undefined) }; // the node may refuse
}

/** @param {Item} item */
function summary(item) {
  const kind = collections[item.type];
  return facts([
    ['Type', kind ? kind.name : item.type],
    ['Size', kind ? plural(item.length, kind.one, kind.many) : size(item.length)],
    item.revision > 0 && ['Revision', count(item.revision)],
    !Number.isNaN(item.ttlMS) && ['Expires', expiry(item)],
    item.lease !== undefined && ['Lease held by', show(item.lease.owner)],
    item.lease !== undefined && item.lease.remaining >= 0 && ['Lease ends', `in ${duration(item.lease.remaining)}, unless renewed`],
    Boolean(item.leaseID) && ['Lease', h('span', 'data', item.leaseID)],
  ]);
}

/** @param {Item} item */
function expiry({ ttlMS, leaseID, lease }) {
  const withLease = lease && !lease.releases;
  if (ttlMS >= 0) return `in ${duration(ttlMS)}${withLease ? ', or with its lease' : ''}`;
  if (withLease) return 'with its lease';
  if (lease) return 'never: the lease only locks it';
  if (leaseID === undefined) return 'no time to live of its own';
  return leaseID ? 'as its lease decides' : 'never';
}

/**
 * Returns the view that the address names, or else the one that suits the value.
 * @param {Bytes} value
 * @param {string | undefined} named
 */
function viewOf(value, named) {
  if (named === 'text' || named === 'json' || named === 'hex') return named;
  if (/^\s*[[{]/.test(value) && indent(value) !== null) return 'json';
  return isText(value.replace(/\r/g, '').replace(/[\x80-\xff]{1,3}$/, (end) => (value.length === headBytes ? '' : end))) ? 'text' : 'hex';
}

/**
 * Returns the choice of what is shown: the form of a string, or the end of a collection.
 * @param {Item} item
 * @param {Params} params
 */
function views(item, params) {
  /** @type {(label: string, changes: Params, chosen: boolean) => HTMLElement} */
  const choice = (label, changes, chosen) => h('a', { href: linkWith({ ...withoutKey, key: params.key, ...changes }), 'aria-current': chosen && 'true' }, label);
  const { ends } = collections[item.type] || {};
  const form = item.value !== undefined && viewOf(item.value, params.view);
  return Boolean(form || ends) && h('div', { class: 'segments', role: 'group', 'aria-label': 'Show' },
    form && ['Text', 'JSON', 'Hex'].map((label) => choice(label, { view: label.toLowerCase() }, label.toLowerCase() === form)),
    ends && [undefined, 'reversed'].map((order, i) => choice(ends[i], { order }, Boolean(item.sheet) && params.order === order)),
    item.groups && choice(`Groups (${count(item.groups.length)})`, { view: 'groups' }, !item.sheet));
}

/**
 * @param {Bytes} value
 * @param {number} length of the whole value
 * @param {string | undefined} named
 */
export function showString(value, length, named) {
  const view = viewOf(value, named);
  const indented = view === 'json' ? indent(value) : value;
  return [
    length > value.length && h('p', 'inset muted', `The first ${size(value.length)} are shown. Values over ${size(maxValueBytes)} cannot be edited here.`),
    indented === null ? h('p', 'empty', length > value.length ? 'A part of a value cannot be shown as JSON.' : 'This value is not JSON.')
      : h('pre', { class: view, tabindex: 0 }, view === 'json' ? showJSON(indented) : view === 'hex' && value !== '' ? dump(value) : show(value, true)),
  ];
}
