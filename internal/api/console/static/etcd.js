// The keys of etcd's API. They are in none of the databases, and can only be read here.

import { must } from './api.js';
import { show, toTyped } from './bytes.js';
import { record } from './collections.js';
import { etcdDatabase, inDatabase, newDatabaseBar } from './databases.js';
import { facts, h, patch } from './dom.js';
import { maxValueBytes } from './edit.js';
import { count, plural, size } from './format.js';
import { prefixOf } from './keys.js';
import { keepCurrent, successive } from './live.js';
import { link, linkWith, pager } from './route.js';
import { showString } from './value.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */

const pageKeys = 100;
const shownKeyBytes = 300;

/**
 * @param {AbortSignal} signal
 * @returns {import('./route.js').Page}
 */
export function etcdPage(signal) {
  const databases = newDatabaseBar(signal, (db) => link('keys', { db: inDatabase(db) }), true);
  databases.choose(etcdDatabase);
  const search = h('input', { id: 'prefix', class: 'data', type: 'search', placeholder: 'Keys that begin with…', 'aria-label': 'Prefix of the keys', spellcheck: 'false', autocomplete: 'off', autocapitalize: 'off' });
  search.addEventListener('input', () => location.replace(link('etcd', { prefix: prefixOf(search.value) })));
  const problem = h('div', { id: 'age' });
  const listing = h('section', { class: 'panel listing figures', 'aria-label': 'Keys' });
  const pane = h('section', { class: 'panel value figures', 'aria-label': 'Value' });
  const browser = h('div', 'browser', listing, pane);
  const pages = pager('after', 'next');
  const nextSignal = successive(signal);

  /** @param {import('./route.js').Params} params */
  function go({ prefix = '', after, key }) {
    if (document.activeElement !== search) search.value = toTyped(prefix);
    browser.classList.toggle('chosen', key !== undefined);
    keepCurrent(nextSignal(), async (read) => {
      /** @type {Bytes[]} */
      const keys = must((await read(0, [['ETCD', 'KEYS', prefix, 'COUNT', pageKeys + 1, ...(after === undefined ? [] : ['AFTER', after])]]))[0]);
      const found = key === undefined ? null : must((await read(0, [['ETCD', 'GET', key]], maxValueBytes))[0]);
      const page = keys.slice(0, pageKeys);
      patch(listing, h('div', 'title', h('h2', {}, 'etcd’s keys')),
        h('ul', { class: 'entries plain', id: 'entries' }, page.length === 0 && h('li', 'empty', 'No such keys.'),
          page.map((name) => h('li', {}, h('a', { href: linkWith({ key: name }), 'aria-current': name === key && 'true' }, h('span', 'data clip', show(name.slice(0, shownKeyBytes))))))),
        h('div', 'foot', h('span', {}, `${plural(page.length, 'key')} on this page`), pages.links(after, keys.length > pageKeys ? keys[pageKeys - 1] : undefined)));
      patch(pane, key !== undefined && h('div', 'title', h('div', 'name', h('a', { class: 'back', href: linkWith({ key: undefined }) }, '← Keys'), h('h2', 'data', show(key)))),
        found ? value(record(found)) : h('div', { id: 'value' }, h('p', 'empty', key === undefined ? 'Choose a key to see its value.' : 'This key does not exist.')));
    }, ({ notice }) => {
      patch(problem, notice);
      browser.classList.toggle('stale', Boolean(notice));
    }, 2000);
  }
  return { element: h('div', 'stack fill', databases.element, search, problem, browser), go };
}

/** @param {Record<string, any>} kv the reply to ETCD GET */
function value(kv) {
  return [
    h('div', 'about', facts([
      ['Size', size(kv.value.length)], ['Version', count(kv.version)], ['Created at revision', count(kv.create_revision)], ['Revision', count(kv.mod_revision)],
      kv.lease !== '0' && ['Lease', h('span', 'data', kv.lease)],
    ])),
    h('div', { id: 'value' }, showString(typeof kv.value === 'string' ? kv.value : kv.value.head, kv.value.length, undefined)),
  ];
}
