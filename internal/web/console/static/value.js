// The key that is chosen in the browser: its facts, and its value or a page of its collection.

import { Failure, explain, keepCurrent, must, outcomeOf, send } from './api.js';
import { dump, indent, isText, show } from './bytes.js';
import { collections } from './collections.js';
import { facts, h, notice, patch, table } from './dom.js';
import { confirmDelete, maxValueBytes, openEditor } from './edit.js';
import { clock, count, duration, plural, sentence, size } from './format.js';
import { linkWith } from './route.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */

/**
 * @typedef {object} Item
 * @property {string} type
 * @property {number} ttlMS -1: it does not expire; NaN: the user may not ask
 * @property {number} loaded when, by the browser's clock
 * @property {number} revision 0: not known
 * @property {number} length bytes of a string, members of a collection
 * @property {boolean} mayEdit
 * @property {boolean} mayDelete
 * @property {Bytes} [value] of a string; only its beginning if it is long
 * @property {import('./collections.js').Sheet} [sheet]
 */

// How much of a value is shown if it is too long to be edited.
const headBytes = 16384;
const cellBytes = 512;

/**
 * Says why data is missing, or no longer current.
 * @param {unknown} error
 * @param {number} lastGood
 */
export function notCurrent(error, lastGood) {
  return notice('warn', lastGood > 0 && h('strong', {}, `Not current: last confirmed at ${clock(lastGood)}. `), sentence(explain(error).replace(/^Not applied: /, '')));
}

/** @param {AbortSignal} signal */
export function newValuePane(signal) {
  const title = h('div', 'name');
  const edit = h('button', { id: 'edit' }, 'Edit…');
  const remove = h('button', { id: 'delete' }, 'Delete…');
  const problem = h('div', 'inset');
  const about = h('div', 'about figures');
  const body = h('div', { class: 'figures', id: 'value' });
  const head = h('div', 'title', title, edit, remove);
  const element = h('section', { class: 'panel value', 'aria-label': 'Value' }, head, problem, about, body);

  /** @type {import('./route.js').Params} */
  let params = {};
  /** @type {Item | undefined} */
  let item;
  /** @type {AbortController | undefined} */
  let loading;
  /** @type {Map<string, string | undefined>} as in the list of keys */
  const previous = new Map();
  signal.addEventListener('abort', () => loading && loading.abort());

  const version = () => item && params.key !== undefined && { key: params.key, value: item.value || '', revision: item.revision, ttlMS: item.ttlMS };
  edit.addEventListener('click', () => {
    const v = version();
    if (v) openEditor(v, signal);
  });
  remove.addEventListener('click', () => {
    const v = version();
    if (v) confirmDelete(v, signal);
  });

  function tick() {
    const shown = item && item.type !== 'none' ? item : undefined;
    about.hidden = !shown;
    patch(about, shown && [summary(shown), shown.value !== undefined && views(shown.value, params.view)]);
  }

  function draw() {
    edit.hidden = !item || !item.mayEdit || item.value === undefined || item.length > maxValueBytes;
    remove.hidden = !item || !item.mayDelete || item.type !== 'string' || item.revision === 0;
    tick();
    if (params.key === undefined) {
      patch(body, h('p', 'empty', 'Choose a key to see its value.'));
    } else if (!item) {
      patch(body, !problem.hasChildNodes() && h('p', 'empty', 'Loading…'));
    } else if (item.sheet) {
      if (item.sheet.next !== undefined) previous.set(item.sheet.next, params.from);
      patch(body, sheet(item.sheet, params.from, previous));
    } else {
      patch(body, item.value === undefined ? h('p', 'empty', 'This key does not exist.') : string(item.value, item.length, params.view));
    }
  }

  /**
   * @param {import('./route.js').Params} next
   * @param {string} back the link to the list alone
   */
  function go(next, back) {
    const { key, from } = next;
    const moved = key !== params.key || from !== params.from;
    if (key !== params.key) {
      item = undefined;
      previous.clear();
    }
    params = next;
    head.hidden = key === undefined;
    patch(title, h('a', { class: 'back', href: back }, '← Keys'), h('h2', 'data', show(key || '')));
    if (moved) {
      if (loading) loading.abort();
      patch(problem);
    }
    if (moved && key !== undefined) {
      const { signal: wanted } = loading = new AbortController();
      keepCurrent(['KEY', key], wanted, async () => {
        item = await read(key, from, wanted);
        element.classList.remove('stale');
        patch(problem);
        draw();
      }, (error, lastGood) => {
        if (outcomeOf(error) === 'denied') item = undefined;
        element.classList.add('stale');
        patch(problem, notCurrent(error, item ? lastGood : 0));
        draw();
      });
    }
    draw();
  }
  return { element, go, tick };
}

/**
 * @param {Bytes} key
 * @param {string | undefined} from where the page of a collection begins
 * @param {AbortSignal} signal
 * @returns {Promise<Item>}
 */
async function read(key, from, signal) {
  const { replies: [type, ttl, length], may: [mayEdit, mayDelete] } = await send({
    run: [['TYPE', key], ['PTTL', key], ['STRLEN', key]], may: [['SET', key, '', 'IFREV', 1], ['DELEX', key, 'IFREV', 1]],
  }, { signal });
  /** @type {Item} */
  const item = { type: must(type), ttlMS: ttl instanceof Failure ? NaN : ttl, loaded: Date.now(), revision: 0, length: 0, mayEdit, mayDelete };
  if (type === 'none') return item;
  const kind = collections[type];
  if (!kind && must(length) <= maxValueBytes) {
    const [value, revision] = must((await send({ run: [['GETREV', key]] }, { signal })).replies[0]);
    return value === null ? { ...item, type: 'none' } : { ...item, value, revision, length: value.length };
  }
  // Only RANGE tells a revision without the value. It comes first: a delete must not rest on a
  // revision that is newer than what was shown.
  const [first] = (await send({ run: [['RANGE', key, 'COUNT', 1, 'NOVALUES']] }, { signal })).replies;
  if (!(first instanceof Failure) && first[2].length > 0 && first[2][0][0] === key) item.revision = first[2][0][2];
  if (!kind) return { ...item, length, value: must((await send({ run: [['GETRANGE', key, 0, headBytes - 1]] }, { signal })).replies[0]) };
  const { replies } = await send({ run: [[kind.length, key], kind.read(key, from)], cut: cellBytes }, { signal });
  return { ...item, length: must(replies[0]), sheet: kind.sheet(must(replies[1]), from, replies[0]) };
}

/** @param {Item} item */
function summary(item) {
  const kind = collections[item.type];
  return facts([
    ['Type', kind ? kind.name : item.type],
    ['Size', kind ? plural(item.length, kind.one, kind.many) : size(item.length)],
    item.revision > 0 && ['Revision', count(item.revision)],
    !Number.isNaN(item.ttlMS) && ['Expires', item.ttlMS < 0 ? 'never' : `in ${duration(item.ttlMS - (Date.now() - item.loaded))}`],
  ]);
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
 * @param {Bytes} value
 * @param {string | undefined} named
 */
function views(value, named) {
  const chosen = viewOf(value, named);
  return h('div', { class: 'segments', role: 'group', 'aria-label': 'Show as' }, ['Text', 'JSON', 'Hex'].map((label) => {
    const view = label.toLowerCase();
    return h('a', { href: linkWith({ view }), 'aria-current': view === chosen && 'true' }, label);
  }));
}

/**
 * @param {Bytes} value
 * @param {number} length of the whole value
 * @param {string | undefined} named
 */
function string(value, length, named) {
  const view = viewOf(value, named);
  const indented = view === 'json' ? indent(value) : value;
  return [
    length > value.length && h('p', 'inset muted', `The first ${size(value.length)} are shown. Values over ${size(maxValueBytes)} cannot be edited here.`),
    indented === null ? h('p', 'empty', length > value.length ? 'A part of a value cannot be shown as JSON.' : 'This value is not JSON.')
      : h('pre', { class: view, tabindex: 0 }, view === 'hex' && value !== '' ? dump(value) : show(indented, true)),
  ];
}

/**
 * @param {import('./collections.js').Sheet} s
 * @param {string | undefined} from
 * @param {Map<string, string | undefined>} previous
 */
function sheet(s, from, previous) {
  return [
    s.rows.length > 0 ? table(s.headings, s.rows) : h('p', 'empty', 'This page is empty.'),
    (from !== undefined || s.next !== undefined) && h('div', 'foot', h('span', {}, `${count(s.rows.length)} on this page`), h('span', 'pages',
      from !== undefined && h('a', { href: linkWith({ from: previous.get(from) }) }, previous.has(from) ? '← Previous' : '← First'),
      s.next !== undefined && h('a', { id: 'more', href: linkWith({ from: s.next }) }, 'Next →'))),
  ];
}
