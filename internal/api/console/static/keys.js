// The key browser: one page of folders and keys, and the key that is chosen.

import { explain, outcomeOf, send, session } from './api.js';
import { fromTyped, show, toTyped } from './bytes.js';
import { collections, typeTag } from './collections.js';
import { databaseOf, inDatabase, newDatabaseBar } from './databases.js';
import { h, notice, patch } from './dom.js';
import { confirmDeleteFolder, openEditor } from './edit.js';
import { count, plural, roughly, size } from './format.js';
import { foldersOf, pathOf, readDetails, readListing } from './listing.js';
import { keepCurrent, successive } from './live.js';
import { current, link, linkWith, pager } from './route.js';
import { newValuePane, withoutKey } from './value.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {import('./listing.js').Place} Place */
/** @typedef {import('./listing.js').Detail} Detail */

const typingMS = 200;
// A key may have 64 KiB. The list shows its beginning.
const shownKeyBytes = 300;

/**
 * @param {AbortSignal} signal
 * @returns {import('./route.js').Page}
 */
export function keysPage(signal) {
  const databases = newDatabaseBar(signal, (db) => link('keys', { db: inDatabase(db), sep: current().params.sep }), true);
  const search = h('input', { id: 'prefix', class: 'data', type: 'search', placeholder: 'Keys that begin with…', 'aria-label': 'Prefix of the keys', spellcheck: 'false', autocomplete: 'off', autocapitalize: 'off' });
  const separator = h('select', { id: 'separator', 'aria-label': 'Where folders end' },
    h('option', { value: 'auto' }, 'Automatic folders'), ['/', ':', '.', ''].map((s) => h('option', { value: s }, s ? `Folders at ${s}` : 'No folders')));
  const create = h('button', { id: 'new', type: 'button', hidden: true, click: () => openEditor({ db: place.db, key: place.prefix, value: '', revision: 0, ttlMS: -1 }, signal) }, 'New key…');
  const prune = h('button', { id: 'prune', class: 'quiet', hidden: true, click: () => confirmDeleteFolder(place.db, place.prefix, signal) }, 'Delete these keys…');
  const crumbs = h('nav', { class: 'crumbs data', 'aria-label': 'Folders' });
  const problem = h('div', { id: 'age' });
  const entries = h('ul', { class: 'entries figures', id: 'entries' }, h('li', 'empty', 'Loading…'));
  const foot = h('div', 'foot');
  const pane = newValuePane(signal);
  const browser = h('div', 'browser', h('section', { class: 'panel listing', 'aria-label': 'Keys' }, h('div', 'title', crumbs, prune), entries, foot), pane.element);

  /** @type {Place} */
  let place = { db: -1, prefix: '', separator: undefined, after: undefined };
  /** @type {import('./listing.js').Listing | undefined} */
  let page;
  /** @type {Map<Bytes, Detail>} */
  let details = new Map();
  let mayPrune = false;
  const pages = pager('after', 'next');
  const nextSignal = successive(signal);

  function draw() {
    patch(crumbs, breadcrumbs(place));
    prune.hidden = !page || !mayPrune || page.entries.length === 0 || place.prefix === '';
    if (!page) return;
    const { key } = current().params;
    const folders = page.entries.filter((e) => e.revision === 0);
    const keys = page.entries.filter((e) => e.revision !== 0);
    patch(entries, folders.map((e) => folder(e.key, place)), keys.map((e) => entry(e.key, details.get(e.key), place, key)), page.entries.length === 0 && h('li', 'empty', nothing(place)));
    patch(foot, h('span', {}, [folders.length && plural(folders.length, 'folder'), (keys.length || !folders.length) && plural(keys.length, 'key')].filter(Boolean).join(', '),
      (page.next !== undefined || place.after !== undefined) && ' on this page'), pages.links(place.after, page.next));
  }

  function load() {
    const wanted = nextSignal();
    const { db, prefix } = place;
    page = undefined;
    details = new Map();
    entries.classList.add('past');
    keepCurrent(wanted, async (read) => {
      const [found, rights] = await Promise.all([readListing(read, place), !page && send({ may: [['SET', prefix, '', 'IFREV', 0], ['DELPREFIX', prefix]] }, { signal: wanted })]);
      details = await readDetails(read, db, found.entries, details);
      if (rights) {
        [create.hidden, mayPrune] = [!rights.may[0], rights.may[1]];
        entries.scrollTop = 0;
      }
      page = found;
    }, ({ error, notice: said }) => {
      const denied = outcomeOf(error) === 'denied';
      if (error && (denied || !page)) {
        page = undefined;
        patch(entries, denied && readable(prefix).map((key) => folder(key, { ...place, prefix: '' })));
        patch(foot);
      }
      entries.classList.toggle('past', Boolean(said) && !denied);
      patch(problem, denied ? refusal(error, prefix) : said);
      pane.quiet(Boolean(said) && !denied);
      draw();
    });
  }

  /** @param {import('./route.js').Params} params */
  function go(params) {
    const next = { db: databaseOf(params), prefix: params.prefix === undefined ? foldersOf(params.key || '', params.sep).join('') : params.prefix, separator: params.sep, after: params.after };
    const moved = JSON.stringify(next) !== JSON.stringify(place);
    if (next.db !== place.db || next.prefix !== place.prefix || next.separator !== place.separator) pages.forget();
    place = next;
    if (prefixOf(search.value) !== place.prefix && (moved || document.activeElement !== search)) search.value = toTyped(place.prefix).replace(/\*$/, '\\x2a');
    separator.value = params.sep === undefined ? 'auto' : params.sep;
    browser.classList.toggle('chosen', params.key !== undefined);
    databases.choose(place.db);
    if (moved) load();
    draw();
    pane.go(params, linkWith({ ...withoutKey, prefix: place.prefix }));
  }

  let typing = 0;
  search.addEventListener('input', () => {
    clearTimeout(typing);
    typing = setTimeout(() => !signal.aborted && location.replace(linkTo(prefixOf(search.value))), typingMS);
  });
  /** @param {Event} event */
  const submit = (event) => { // Enter also opens the key of that name: a user may be allowed to read it, but not to list it
    event.preventDefault();
    clearTimeout(typing);
    const prefix = prefixOf(search.value);
    const isFolder = search.value.endsWith('*') || prefix === pathOf({ ...place, prefix }).join('');
    location.hash = linkTo(prefix, isFolder ? undefined : prefix);
  };
  separator.addEventListener('change', () => {
    location.hash = linkWith({ prefix: place.prefix, sep: separator.value === 'auto' ? undefined : separator.value, after: undefined });
  });
  const element = h('div', 'stack fill', databases.element, h('form', { class: 'inline', role: 'search', submit }, search, separator, create), problem, browser);
  element.addEventListener('keydown', (event) => moveFocus(event, [search, ...entries.querySelectorAll('a')]));
  return { element, go };
}

/**
 * Reads a prefix from a search field. People who know KEYS end it with a star.
 * @param {string} text
 */
export const prefixOf = (text) => fromTyped(text.replace(/\*$/, ''));

/**
 * Returns the link to a folder of the present database.
 * @param {Bytes} prefix
 * @param {Bytes} [key]
 */
const linkTo = (prefix, key) => link('keys', { db: current().params.db, prefix, sep: current().params.sep, key });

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

/** @param {Place} place */
function breadcrumbs(place) {
  const names = pathOf({ ...place, prefix: place.prefix.slice(0, shownKeyBytes) });
  return [h('a', { class: 'root', href: linkTo('') }, `Database ${place.db}`), names.map((name, i) => h('a', { href: linkTo(names.slice(0, i + 1).join('')) }, show(name)))];
}

/**
 * @param {Bytes} key
 * @param {Place} place
 */
const nameOf = (key, place) => h('span', 'data clip', show((key.slice(pathOf(place).join('').length) || key).slice(0, shownKeyBytes)));

/**
 * @param {Bytes} prefix
 * @param {Place} place
 */
function folder(prefix, place) {
  return h('li', {}, h('a', { class: 'folder', href: linkTo(prefix) }, h('span', { class: 'tab', role: 'img', 'aria-label': 'folder' }), nameOf(prefix, place), h('span', { class: 'faint', 'aria-hidden': 'true' }, '›')));
}

/**
 * @param {Bytes} key
 * @param {Detail | undefined} d
 * @param {Place} place
 * @param {Bytes | undefined} chosen
 */
function entry(key, d, place, chosen) {
  const kind = d && collections[d.type];
  return h('li', {}, h('a', { href: linkWith({ ...withoutKey, prefix: place.prefix, key }), 'aria-current': key === chosen && 'true' },
    d ? typeTag(d.type) : h('span'), nameOf(key, place), d && [
      h('span', { class: 'faint', title: 'Time to live' }, d.expires > 0 ? `ttl ${roughly(d.expires - Date.now())}` : d.leased && 'lease'),
      h('span', { class: 'faint', title: kind && plural(d.length, kind.one, kind.many) }, d.length >= 0 && (kind ? count : size)(d.length)),
    ]));
}

/** @param {Place} place */
function nothing({ db, prefix, after }) {
  if (after !== undefined) return 'No further keys.';
  if (prefix !== '') {
    return ['No key begins with ', h('span', 'data', show(prefix.slice(0, shownKeyBytes))), '.', /[*?[]/.test(prefix) && ' The search takes the beginning of a name, and no pattern.'];
  }
  return [h('strong', {}, `There are no keys yet in database ${db}.`), db === 0 && [' Write one, and it appears here: ', h('code', {}, 'raftcask set greeting hello')]];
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
  if (readable(prefix).length > 0) return notice('idle', 'This user may list the keys below these prefixes.');
  return notice('idle', `${explain(error)} To open a key without listing it, type its name and press Enter.`);
}
