// The key browser: one page of folders and keys, and the key that is chosen.

import { explain, keepCurrent, must, outcomeOf, send, session } from './api.js';
import { fromTyped, show, toTyped } from './bytes.js';
import { fill, h, notice, patch } from './dom.js';
import { openEditor } from './edit.js';
import { count, plural } from './format.js';
import { current, link, linkWith } from './route.js';
import { newValuePane, notCurrent } from './value.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {{prefix: Bytes, separator: Bytes, after: Bytes | undefined}} Place */
/** @typedef {{key: Bytes, revision: number}} Entry a folder has revision 0 */

const pageKeys = 100;
const typingMS = 200;
// A key may have 64 KiB. The list shows its beginning.
const shownKeyBytes = 300;

/**
 * @param {AbortSignal} signal
 * @returns {import('./route.js').Page}
 */
export function keysPage(signal) {
  const search = h('input', { id: 'prefix', class: 'data', type: 'search', placeholder: 'Keys that begin with…', 'aria-label': 'Prefix of the keys', spellcheck: 'false', autocomplete: 'off', autocapitalize: 'off' });
  const separator = h('select', { id: 'separator', 'aria-label': 'Where folders end' },
    ['/', ':', '.', ''].map((s) => h('option', { value: s }, s ? `Folders at ${s}` : 'No folders')));
  const crumbs = h('nav', { class: 'crumbs data', 'aria-label': 'Folders' });
  const problem = h('div', 'inset');
  const entries = h('ul', { class: 'entries figures', id: 'entries' });
  const pager = h('div', 'foot');
  const pane = newValuePane(signal);
  const browser = h('div', 'browser', h('section', { class: 'panel listing', 'aria-label': 'Keys' }, crumbs, problem, entries, pager), pane.element);

  /** @type {Place} */
  let place = { prefix: '', separator: '/', after: undefined };
  /** @type {{entries: Entry[], more: boolean} | undefined} */
  let page;
  /** @type {Map<Bytes, Bytes | undefined>} for each page that was reached by "Next", the one before it */
  const previous = new Map();
  /** @type {AbortController | undefined} */
  let loading;
  signal.addEventListener('abort', () => loading && loading.abort());

  function draw() {
    patch(crumbs, breadcrumbs(place));
    if (!page) return;
    const { key } = current().params;
    patch(entries, page.entries.length > 0 ? page.entries.map((e) => entry(e, place, key)) : h('li', 'empty', nothing(place)));
    const last = page.entries[page.entries.length - 1];
    if (page.more) previous.set(last.key, place.after);
    const folders = page.entries.filter((e) => e.revision === 0).length;
    const keys = page.entries.length - folders;
    patch(pager, h('span', {}, [folders && plural(folders, 'folder'), (keys || !folders) && plural(keys, 'key')].filter(Boolean).join(', '), (page.more || place.after !== undefined) && ' on this page'),
      h('span', 'pages', place.after !== undefined && h('a', { href: linkWith({ after: previous.get(place.after) }) }, previous.has(place.after) ? '← Previous' : '← First'),
        page.more && h('a', { id: 'next', href: linkWith({ after: last.key }) }, 'Next →')));
  }

  function load() {
    if (loading) loading.abort();
    const { signal: wanted } = loading = new AbortController();
    const { prefix, after, separator: end } = place;
    page = undefined;
    entries.classList.add('past');
    keepCurrent(['PREFIX', prefix], wanted, async () => {
      const range = ['RANGE', prefix, 'COUNT', pageKeys, 'NOVALUES', ...(after === undefined ? [] : ['AFTER', after]), ...(end ? ['SEPARATOR', end] : [])];
      const { replies, may } = await send({ run: [range], may: [['SET', prefix, '', 'IFREV', 0]] }, { signal: wanted });
      create.hidden = !may[0];
      /** @type {[number, number, [Bytes, null, number][]]} */
      const [, more, found] = must(replies[0]);
      if (!page) entries.scrollTop = 0;
      page = { entries: found.map(([key, , revision]) => ({ key, revision })), more: more === 1 };
      entries.classList.remove('past');
      patch(problem);
      draw();
    }, (error, lastGood) => {
      const denied = outcomeOf(error) === 'denied';
      if (denied || !page) {
        page = undefined;
        patch(entries, denied && readable(prefix).map((key) => entry({ key, revision: 0 }, { ...place, prefix: '' }, undefined)));
        patch(pager);
      }
      entries.classList.toggle('past', !denied);
      patch(problem, denied ? refusal(error, prefix) : notCurrent(error, lastGood));
    });
  }

  /** @param {import('./route.js').Params} params */
  function go(params) {
    const sep = params.sep === undefined ? '/' : params.sep;
    const next = { prefix: params.prefix === undefined ? folderOf(params.key || '', sep) : params.prefix, separator: sep, after: params.after };
    const moved = !loading || JSON.stringify(next) !== JSON.stringify(place);
    if (next.prefix !== place.prefix || sep !== place.separator) previous.clear();
    place = next;
    if (fromTyped(search.value) !== place.prefix && (moved || document.activeElement !== search)) search.value = toTyped(place.prefix);
    separator.value = sep;
    browser.classList.toggle('chosen', params.key !== undefined);
    if (moved) load();
    draw();
    pane.go(params, linkWith({ prefix: place.prefix, key: undefined, view: undefined, from: undefined }));
  }

  let typing = 0;
  const find = () => !signal.aborted && location.replace(link('keys', { prefix: fromTyped(search.value), sep: current().params.sep }));
  search.addEventListener('input', () => {
    clearTimeout(typing);
    typing = setTimeout(find, typingMS);
  });
  /** @param {Event} event */
  const submit = (event) => { // Enter also opens the key of that name: a user may be allowed to read it, but not to list it
    event.preventDefault();
    clearTimeout(typing);
    const prefix = fromTyped(search.value);
    location.hash = link('keys', { prefix, sep: current().params.sep, key: prefix === folderOf(prefix, place.separator) ? undefined : prefix });
  };
  separator.addEventListener('change', () => {
    location.hash = linkWith({ prefix: place.prefix, sep: separator.value, after: undefined });
  });
  const create = h('button', { id: 'new', type: 'button', click: () => openEditor({ key: place.prefix, value: '', revision: 0, ttlMS: -1 }, signal) }, 'New key…');
  const element = h('div', 'stack', h('form', { class: 'inline', role: 'search', submit }, search, separator, create), browser);
  element.addEventListener('keydown', (event) => moveFocus(event, [search, ...entries.querySelectorAll('a')]));
  fill(entries, h('li', 'empty', 'Loading…'));
  return { element, go, tick: pane.tick };
}

/**
 * Moves the focus through a list with the arrow keys.
 * @param {KeyboardEvent} event
 * @param {HTMLElement[]} stops
 */
function moveFocus(event, stops) {
  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  const at = stops.findIndex((stop) => stop === event.target);
  if (step && at >= 0 && stops[at + step]) {
    event.preventDefault();
    stops[at + step].focus();
  }
}

/**
 * Returns a key up to its last separator.
 * @param {Bytes} key
 * @param {Bytes} separator
 */
function folderOf(key, separator) {
  return separator && key.includes(separator) ? key.slice(0, key.lastIndexOf(separator) + separator.length) : '';
}

/** @param {Place} place */
function breadcrumbs({ prefix, separator }) {
  /** @param {Bytes} to */
  const href = (to) => link('keys', { prefix: to, sep: current().params.sep });
  const names = separator ? folderOf(prefix.slice(0, shownKeyBytes), separator).split(separator).slice(0, -1) : [];
  return [h('a', { class: 'root', href: href('') }, 'All keys'),
    names.map((name, i) => h('a', { href: href(names.slice(0, i + 1).join(separator) + separator) }, show(name + separator)))];
}

/**
 * @param {Entry} e
 * @param {Place} place
 * @param {Bytes | undefined} chosen
 */
function entry({ key, revision }, place, chosen) {
  const name = key.slice(folderOf(place.prefix, place.separator).length) || key;
  const shown = h('span', 'data clip', show(name.slice(0, shownKeyBytes)));
  if (revision === 0) return h('li', {}, h('a', { class: 'folder', href: link('keys', { prefix: key, sep: current().params.sep }) }, shown, h('span', { class: 'faint', 'aria-label': 'folder' }, '›')));
  return h('li', {}, h('a', { href: linkWith({ prefix: place.prefix, key, view: undefined, from: undefined }), 'aria-current': key === chosen && 'true' },
    shown, h('span', { class: 'faint', title: 'Revision' }, `rev ${count(revision)}`)));
}

/** @param {Place} place */
function nothing({ prefix, after }) {
  if (after !== undefined) return 'No further keys.';
  if (prefix !== '') return ['No key begins with ', h('span', 'data', show(prefix.slice(0, shownKeyBytes))), '.'];
  return [h('strong', {}, 'There are no keys yet.'), ' Write one, and it appears here at once: ', h('code', {}, 'raftcask set greeting hello')];
}

/**
 * Returns the prefixes below this one that the user may list.
 * @param {Bytes} prefix
 */
const readable = (prefix) => session.prefixes.filter((p) => p.startsWith(prefix) && p !== prefix).sort();

/**
 * @param {unknown} error
 * @param {Bytes} prefix
 */
function refusal(error, prefix) {
  if (readable(prefix).length > 0) return h('p', 'muted', 'This user may list the keys below these prefixes.');
  return notice('idle', `${explain(error)} To open a key without listing it, type its name and press Enter.`);
}
