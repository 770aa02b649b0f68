// The part of the address after the #: a page and its parameters, which are bytes.

import { encode } from './bytes.js';
import { h } from './dom.js';

/** @typedef {Record<string, string | undefined>} Params */

/**
 * A page shows the parameters of the address until it is left. Its signal is aborted then.
 * @typedef {object} Page
 * @property {HTMLElement} element
 * @property {(params: Params) => void} [go] the address has changed
 * @property {() => void} [tick] a second has passed, or the cluster has changed
 */

/**
 * @param {string} page
 * @param {Params} params
 */
export function link(page, params = {}) {
  /** @param {string} bytes */
  const quote = (bytes) => bytes.replace(/[^\w.~/:-]/g, (c) => `%${c.charCodeAt(0).toString(16).padStart(2, '0').toUpperCase()}`);
  const query = Object.entries(params).flatMap(([name, value]) => (value === undefined ? [] : [`${name}=${quote(value)}`]));
  return `#/${page}${query.length > 0 ? '?' : ''}${query.join('&')}`;
}

export function current() {
  const [, page, query] = /^#?\/?([^?]*)\??(.*)$/s.exec(location.hash) || ['', '', ''];
  /** @type {Params} */
  const params = Object.create(null);
  for (const [, name, value] of query.matchAll(/([^&=]+)=([^&]*)/g)) {
    params[name] = encode(value).replace(/%([0-9a-f]{2})/gi, (_, digits) => String.fromCharCode(parseInt(digits, 16)));
  }
  return { page, params };
}

/**
 * Returns the link to the present page with some parameters changed.
 * @param {Params} changes
 */
export function linkWith(changes) {
  const { page, params } = current();
  return link(page, { ...params, ...changes });
}

/**
 * Returns the links between the pages of a list. A page knows only where the next one begins, so
 * the pager remembers the way back.
 * @param {string} name the parameter that says where a page begins
 * @param {string} id of the link to the next page
 */
export function pager(name, id) {
  /** @type {Map<string, string | undefined>} */
  const previous = new Map();
  return {
    forget: () => previous.clear(),
    /** @type {(from: string | undefined, next: string | undefined) => HTMLElement} */
    links(from, next) {
      if (next !== undefined) previous.set(next, from);
      return h('span', 'pages',
        from !== undefined && h('a', { href: linkWith({ [name]: previous.get(from) }) }, previous.has(from) ? '← Previous' : '← First'),
        next !== undefined && h('a', { id, href: linkWith({ [name]: next }) }, 'Next →'));
    },
  };
}
