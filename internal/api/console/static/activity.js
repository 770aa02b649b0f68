// The slow log and the clients of the node that serves the page.

import { call, explain, request, rest, session } from './api.js';
import { show } from './bytes.js';
import { answers, state } from './cluster.js';
import { h, notice, patch, table } from './dom.js';
import { clock, count, duration, latency, plural, size } from './format.js';
import { consoleOf } from './node.js';
import { link } from './route.js';

const everyMS = 2000;

/**
 * @param {AbortSignal} signal
 * @returns {import('./route.js').Page}
 */
export function activityPage(signal) {
  const others = h('div', { class: 'segments', role: 'group', 'aria-label': 'Node' });
  return {
    element: h('div', 'stack',
      h('div', 'heading split', h('div', {}, h('h1', {}, `Activity on ${session.node}`), h('p', {}, 'Each node has its own slow log and its own clients.')), others),
      session.may.slowlog && polled('slowlog', 'Slow log', slowLog, signal),
      session.may.clients && polled('clients', 'Clients of the Redis port', clients, signal)),
    tick() {
      const members = state.latest ? state.latest.cluster.members.filter(answers) : [];
      others.hidden = members.length < 2;
      patch(others, members.map((m) => h('a', m.id === session.node ? { href: link('activity'), 'aria-current': 'true' } : { href: consoleOf(m, link('activity')) }, m.id)));
    },
  };
}

/** @typedef {{summary: string, content: HTMLElement}} Listing */

/**
 * Returns a panel that loads its content again and again.
 * @param {string} id
 * @param {string} title
 * @param {(signal: AbortSignal) => Promise<Listing>} load
 * @param {AbortSignal} signal
 */
function polled(id, title, load, signal) {
  const summary = h('span', 'muted');
  const problem = h('div', 'inset');
  const body = h('div', 'figures');
  (async () => {
    while (!signal.aborted) {
      try {
        const listing = await load(signal);
        patch(summary, listing.summary);
        patch(body, listing.content);
        patch(problem);
      } catch (error) {
        patch(problem, !state.failure && notice('warn', explain(error)));
      }
      body.classList.toggle('past', problem.hasChildNodes());
      await rest(everyMS);
    }
  })();
  return h('section', { class: 'panel', id }, h('div', 'title', h('h2', {}, title), summary), problem, body);
}

/**
 * @param {AbortSignal} signal
 * @returns {Promise<Listing>}
 */
async function slowLog(signal) {
  /** @type {[number, number, number, string[], string, string][]} */
  const entries = await call(['SLOWLOG', 'GET', 25], { signal });
  if (entries.length === 0) return { summary: '', content: h('p', 'empty', 'No command has been slow.') };
  return {
    summary: `the latest ${plural(entries.length, 'command')}`,
    content: table(['Time', '#Took', 'Command', 'Client'], entries.map(([, seconds, us, args, addr, name]) => [
      session.may.overview ? h('a', { href: link('', { at: String(seconds * 1000) }), title: 'Show this moment in the charts' }, clock(seconds * 1000)) : clock(seconds * 1000),
      latency(us), h('span', 'data clip', show(args.join(' '))), [addr, name && [' ', show(name)]],
    ])),
  };
}

/**
 * @param {AbortSignal} signal
 * @returns {Promise<Listing>}
 */
async function clients(signal) {
  /** @type {{lines: string[], all: number}} */
  const { lines, all } = await request('clients', undefined, { signal });
  if (all === 0) return { summary: '', content: h('p', 'empty', 'No client is connected.') };
  const rows = lines.map((line) => Object.fromEntries(Array.from(line.matchAll(/([^ =]+)=([^ \n]*)/g), ([, name, value]) => [name, value])));
  /** @param {string} bytes */
  const optional = (bytes) => (bytes ? show(bytes) : '');
  return {
    summary: all > lines.length ? `the ${lines.length} that were active last, of ${count(all)}` : `${count(all)} connected`,
    content: table(['Address', 'Name', 'User', 'Library', 'Last command', '#Connected', '#Idle', '#Memory'], rows.sort((a, b) => Number(a.id) - Number(b.id)).map((c) => [
      c.addr, optional(c.name), optional(c.user), optional(`${c['lib-name']} ${c['lib-ver']}`.trim()), c.cmd === 'NULL' ? '' : h('span', 'data', c.cmd.replace('|', ' ').toUpperCase()),
      duration(Number(c.age) * 1000), duration(Number(c.idle) * 1000), size(Number(c['tot-mem'])),
    ])),
  };
}
