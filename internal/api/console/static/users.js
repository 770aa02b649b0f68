// The page of users: what each may do.

import { must, session } from './api.js';
import { show } from './bytes.js';
import { h, patch, table } from './dom.js';
import { plural } from './format.js';
import { keepCurrent } from './live.js';

/**
 * @param {AbortSignal} signal
 * @returns {import('./route.js').Page}
 */
export function usersPage(signal) {
  const problem = h('div', { id: 'age' });
  const body = h('section', { class: 'panel figures', id: 'users' }, h('p', 'empty', 'Loading…'));
  keepCurrent(signal, async (read) => {
    // The users are in the node's store, so the age of any key is theirs too.
    const [lines] = await read(0, [['ACL', 'LIST'], ...(session.may.dbsize ? [['DBSIZE']] : [])]);
    patch(body, table(['User', 'Login', 'Keys', 'Channels', 'Commands'], must(lines).map(user)));
  }, ({ notice }) => {
    patch(problem, notice);
    body.classList.toggle('past', Boolean(notice));
  }, 3000);
  return {
    element: h('div', 'stack', h('div', 'heading', h('h1', {}, 'Users'), h('p', {}, 'All nodes have the same users. To add or change one: ', h('code', {}, 'raftcask do ACL SETUSER name …'))), problem, body),
  };
}

/**
 * Returns the row for a line of ACL LIST. It leaves out the hashes of the passwords.
 * @param {import('./bytes.js').Bytes} line
 */
function user(line) {
  const [, name, ...words] = line.split(' ');
  /** @type {(start: RegExp, all: string, label?: (word: string) => string) => import('./dom.js').Child} */
  const rules = (start, all, label = (word) => word) => {
    const found = words.filter((word) => start.test(word));
    if (found.length === 0 || found.join() === '-@all') return h('span', 'faint', 'none');
    return found.join() === all ? 'all' : h('span', 'rules', found.filter((word, i) => i > 0 || word !== '-@all').map((word) => h('span', 'data', show(label(word)))));
  };
  const passwords = words.filter((word) => word.startsWith('#')).length;
  let login = h('span', {}, plural(passwords, 'password'));
  if (!words.includes('on')) {
    login = h('span', 'faint', 'switched off');
  } else if (words.includes('nopass')) {
    login = h('strong', 'warn', 'needs no password');
  } else if (passwords === 0) {
    login = h('span', 'faint', 'has no password to log in with');
  }
  return [
    [h('strong', 'data', show(name)), name === session.user && [' ', h('span', 'tag', 'you')]], login,
    rules(/^[~%]/, '~*', (word) => word.replace(/^(?:%(RW|R|W))?~(.*)$/s, (_, only, pattern) => pattern + ({ R: ' (read)', W: ' (write)' }[String(only)] || ''))),
    rules(/^&/, '&*', (word) => word.slice(1)), rules(/^[+-]/, '+@all'),
  ];
}
