// The frame of the console: login, header, the choice of the page, and the keyboard.

import { activityPage } from './activity.js';
import { explain, forgetLogin, hasLogin, keepLogin, openSession, outcomeOf, session } from './api.js';
import { show } from './bytes.js';
import { isOld, now, state, watchCluster } from './cluster.js';
import { facts, fill, h, notice, openDialog, patch, sign } from './dom.js';
import { etcdPage } from './etcd.js';
import { clock, duration } from './format.js';
import { keysPage } from './keys.js';
import { leasesPage } from './leases.js';
import { consoleOf, nodePage } from './node.js';
import { overviewPage } from './overview.js';
import { queuesPage } from './queues.js';
import { current, link } from './route.js';
import { usersPage } from './users.js';
import { judge } from './verdict.js';
import { writePage } from './write.js';

/** @typedef {import('./route.js').Page} Page */

/** @type {Array<{name: string, title: string, key?: string, under?: string, allowed: () => boolean, open: (signal: AbortSignal) => Page}>} */
const pages = [
  { name: '', title: 'Overview', key: '1', allowed: () => session.may.overview, open: overviewPage },
  { name: 'keys', title: 'Keys', key: '2', allowed: () => true, open: keysPage },
  { name: 'queues', title: 'Queues', key: '3', allowed: () => session.may.queues, open: queuesPage },
  { name: 'leases', title: 'Leases', key: '4', allowed: () => session.may.leases || session.may.scan, open: leasesPage },
  { name: 'users', title: 'Users', key: '5', allowed: () => session.may.users, open: usersPage },
  { name: 'write', title: 'Follow a write', key: '6', allowed: () => session.may.trace, open: writePage },
  { name: 'activity', title: 'Activity', key: '7', allowed: () => session.may.slowlog || session.may.clients, open: activityPage },
  { name: 'etcd', title: 'etcd’s keys', under: 'keys', allowed: () => session.may.etcd, open: etcdPage },
  { name: 'node', title: 'Node', allowed: () => session.may.overview, open: nodePage },
];

const brand = () => h('span', 'brand', h('img', { src: 'icon.svg', alt: '', width: 18, height: 18 }), 'raftcask');

/** Shows the console if the node accepts the login, or needs none. Otherwise it asks for one. */
async function start() {
  try {
    await openSession();
    showConsole();
  } catch (error) {
    if (outcomeOf(error) === 'login') {
      showLogin('');
    } else {
      fill(document.body, h('main', 'login', brand(), notice('bad', explain(error)), h('button', { click: start }, 'Try again')));
    }
  }
}

/** @param {string} why */
function showLogin(why) {
  forgetLogin();
  document.title = 'Log in · raftcask';
  const user = h('input', { id: 'user', autocomplete: 'username', placeholder: 'default', autocapitalize: 'off', spellcheck: 'false' });
  const password = h('input', { id: 'password', type: 'password', autocomplete: 'current-password' });
  const problem = h('div', {}, why && notice('warn', why));
  /** @param {Event} event */
  const submit = async (event) => {
    event.preventDefault();
    keepLogin(user.value || 'default', password.value);
    try {
      await openSession();
      showConsole();
    } catch (error) {
      forgetLogin();
      fill(problem, notice('bad', outcomeOf(error) === 'login' ? 'The user or the password is wrong.' : explain(error)));
      password.select();
    }
  };
  fill(document.body, h('main', 'login', brand(), h('form', { class: 'panel', submit },
    h('h1', {}, 'Log in'),
    h('p', 'muted', 'Use one of the cluster’s users. You see and do what its ACL allows.'),
    h('label', {}, 'User', user), h('label', {}, 'Password', password), problem,
    h('button', { class: 'primary', type: 'submit' }, 'Log in')),
  !window.isSecureContext && h('p', 'muted', 'This connection has no TLS: the password crosses the network as it is.')));
  user.focus();
}

function showConsole() {
  const life = new AbortController();
  /** @param {string} why */
  const leave = (why) => {
    life.abort();
    left.abort();
    clearInterval(timer);
    session.ended = () => {};
    showLogin(why);
  };
  session.ended = () => leave('The node no longer accepts this login.');

  const nav = h('nav', { 'aria-label': 'Pages' });
  const pulse = h('span', 'pulse');
  const banner = h('div', { id: 'old' });
  const main = h('main', { tabindex: -1 });
  fill(document.body,
    h('header', {}, h('div', 'bar', brand(), nav, h('div', 'tools', pulse,
      h('span', { class: 'muted who', title: 'The user, and the node that serves this page' }, show(session.user), `@${session.node}`),
      h('button', { class: 'quiet', id: 'theme', click: switchTheme, title: 'Switch between light and dark', 'aria-label': 'Switch between light and dark' }, h('span', 'half')),
      h('button', { class: 'quiet keyboard', click: showKeys, title: 'Keyboard', 'aria-label': 'Keyboard' }, '?'),
      hasLogin() && h('button', { class: 'quiet', id: 'logout', click: () => leave('') }, 'Log out')))),
    banner, main);

  let left = new AbortController();
  /** @type {{name: string, title: string, page: Page} | undefined} */
  let shown;
  const tick = () => {
    if (!shown || document.hidden) return;
    const { name, title, page } = shown;
    patch(nav, pages.filter((p) => p.key && p.allowed()).map((p) => h('a', { href: link(p.name), 'aria-current': (p.name === name || pages.some((q) => q.name === name && q.under === p.name)) && 'page' }, p.title)));
    const { tone, brief } = briefly();
    patch(pulse, brief && name !== '' && [sign(tone), brief]);
    patch(banner, isOld() && oldNotice());
    main.classList.toggle('old', isOld());
    document.title = [tone !== 'good' && brief, title, `raftcask ${session.node}`].filter(Boolean).join(' · ');
    if (page.tick) page.tick();
  };
  const route = () => {
    const { page: name, params } = current();
    const found = pages.find((p) => p.name === name && p.allowed());
    if (!found && name === '') {
      location.replace(link('keys'));
      return;
    }
    if (!shown || shown.name !== name || !found) {
      left.abort();
      left = new AbortController();
      const page = found ? found.open(left.signal) : { element: h('p', 'empty', 'There is no such page, or this user may not see it.') };
      fill(main, page.element);
      if (shown) main.focus({ preventScroll: true });
      window.scrollTo(0, 0);
      shown = { name, title: found ? found.title : '', page };
    }
    if (shown.page.go) shown.page.go(params);
    tick();
  };
  const timer = setInterval(() => isOld() && tick(), 1000); // while answers come, they set the pace
  window.addEventListener('hashchange', route, { signal: life.signal });
  window.addEventListener('resize', tick, { signal: life.signal });
  document.addEventListener('visibilitychange', tick, { signal: life.signal });
  document.addEventListener('keydown', shortcut, { signal: life.signal });
  const isForbidden = () => pages.some((p) => shown && shown.title === p.title && !p.allowed()); // the user has lost a right
  watchCluster(life.signal, () => (isForbidden() ? route() : tick()));
  route();
}

/** @returns {{tone: import('./dom.js').Tone, brief: string}} */
function briefly() {
  if (isOld()) return { tone: 'idle', brief: 'Not current' };
  return state.latest ? judge(state.latest) : { tone: 'idle', brief: '' };
}

/** Says why the figures are old, and where current ones may be. */
function oldNotice() {
  const { latest } = state;
  const others = latest ? latest.cluster.members.filter((m) => m.id !== latest.node && m.http_addr) : [];
  const at = latest ? latest.at : state.heard;
  return h('div', 'notice warn',
    h('strong', { role: 'alert' }, state.failure ? explain(state.failure) : `${session.node} has sent no new figures.`),
    ` What you see is from ${clock(at)}, ${duration(now() - at)} ago. `,
    others.length > 0 && ['Open the console of ', others.map((m, i) => [i > 0 && ' or ', h('a', { href: consoleOf(m, location.hash) }, m.id)]), '.']);
}

/** @param {KeyboardEvent} event */
function shortcut(event) {
  const typing = event.target instanceof Element && event.target.closest('input, textarea, select, dialog');
  if (typing || event.ctrlKey || event.metaKey || event.altKey) return;
  const page = pages.find((p) => p.key === event.key && p.allowed());
  if (page) {
    location.hash = link(page.name);
  } else if (event.key === '?') {
    showKeys();
  } else if (event.key === '/') {
    const focus = () => document.querySelectorAll('input').forEach((input) => input.id === 'prefix' && input.focus());
    if (current().page === 'keys') {
      focus();
    } else {
      window.addEventListener('hashchange', focus, { once: true });
      location.hash = link('keys');
    }
  } else {
    return;
  }
  event.preventDefault();
}

function showKeys() {
  /** @type {(...keys: string[]) => import('./dom.js').Child} */
  const kbd = (...keys) => keys.map((key) => h('kbd', {}, key));
  const dialog = openDialog('Keyboard', facts([
    ['Go to a page', [h('kbd', {}, '1'), ' to ', h('kbd', {}, '7')]],
    ['Search keys', kbd('/')],
    ['Move in the list of keys', kbd('↑', '↓')],
    ['Move through time, in the charts', kbd('←', '→')],
    ['Save an edit', kbd('Ctrl', 'Enter')],
    ['Close, or return to now', kbd('Esc')],
  ]), h('div', 'buttons', h('button', { click: () => dialog.close() }, 'Close')));
}

const themeKey = 'raftcask.theme';
const systemIsDark = window.matchMedia('(prefers-color-scheme: dark)');
const systemTheme = () => (systemIsDark.matches ? 'dark' : 'light');

function applyTheme() {
  document.documentElement.dataset.theme = localStorage.getItem(themeKey) || systemTheme();
}

/** Switches the theme. If that leads back to the system's, the page follows the system again. */
function switchTheme() {
  const next = document.documentElement.dataset.theme === 'dark' ? 'light' : 'dark';
  if (next === systemTheme()) {
    localStorage.removeItem(themeKey);
  } else {
    localStorage.setItem(themeKey, next);
  }
  applyTheme();
}

systemIsDark.addEventListener('change', applyTheme);
applyTheme();
start();
