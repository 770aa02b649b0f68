// The page of one node, with the changes of the membership.

import { call, explain, json, rest, session, uncertain } from './api.js';
import { decode, encode } from './bytes.js';
import { answers, isQuarantined, isFit, isOld, state, votersOf } from './cluster.js';
import { facts, fill, h, notice, openDialog, patch, sign } from './dom.js';
import { clock, count, duration, latency, list, plural, sentence, size } from './format.js';
import { reportOf, roleOf, stopAdvice, syncTime, toneOf, zoneOf } from './overview.js';
import { link } from './route.js';

/** @typedef {import('./cluster.js').Member} Member */
/** @typedef {import('./cluster.js').Members} Members */
/** @typedef {'transfer' | 'remove' | 'replace'} Change */

/**
 * Returns the address of a node's console.
 * @param {Member} m
 * @param {string} hash
 */
export const consoleOf = (m, hash) => `${location.protocol}//${m.http_addr}/ui/${hash}`;

/** @type {Record<Change, {label: string, about: string}>} */
const changes = {
  transfer: { label: 'Make leader', about: 'The leader hands over to this node. Writes wait for a moment.' },
  replace: { label: 'Replace', about: 'A new node takes its place, once it has caught up.' },
  remove: { label: 'Remove', about: 'It leaves the cluster for good, whether it runs or not.' },
};

/**
 * @param {AbortSignal} signal
 * @returns {import('./route.js').Page}
 */
export function nodePage(signal) {
  let id = '';
  const member = () => state.latest && state.latest.cluster.members.find((m) => m.raft_id === id || m.id === id);
  const head = h('div', 'heading');
  const details = h('div', 'columns figures');
  const offered = /** @type {Change[]} */ (Object.keys(changes)).filter((change) => session.may[change]);
  const buttons = offered.map((change) => h('button', {
    id: change,
    class: change !== 'transfer' && 'risky',
    click: () => {
      const m = member();
      if (m) confirmChange(change, m, signal);
    },
  }, `${changes[change].label}…`));
  const actions = h('section', 'panel actions', offered.map((change, i) => h('div', {}, buttons[i], h('p', 'muted', changes[change].about))));
  return {
    element: h('div', 'stack', head, details, actions),
    go(params) {
      id = decode(params.id || '') || '';
    },
    tick() {
      const o = state.latest;
      const m = member();
      actions.hidden = !m || m.vote === 'not-a-member' || offered.length === 0;
      buttons.forEach((button) => button.toggleAttribute('disabled', isOld() || button.id === 'transfer' && Boolean(m && m.role === 'leader')));
      patch(head, h('a', { href: link('') }, '← Overview'), o && (m ? [
        h('h1', {}, sign(toneOf(m)), m.id, h('span', `tag ${m.role}`, roleOf(m))),
        h('p', {}, answers(m) && m.problem && `${sentence(m.problem)} `, `${stopAdvice(o, m)}.`),
      ] : h('p', {}, 'The cluster has no such node.')));
      patch(details, o && m && describe(o, m));
    },
  };
}

/**
 * @param {import('./cluster.js').Overview} o
 * @param {Member} m
 */
function describe(o, m) {
  const { report: r, from } = reportOf(o, m);
  const v = r.vitals;
  /** @type {(title: string, rows: Parameters<typeof facts>[0]) => HTMLElement} */
  const panel = (title, rows) => h('section', 'panel', h('div', 'title', h('h2', {}, title), from > 0 && h('span', 'muted', `from ${clock(from)}`)), h('div', from ? 'past' : '', facts(rows)));
  /** @type {(use: {used: number, limit: number}, unit: (n: number) => string) => string} */
  const of = (use, unit) => (use.limit > 0 ? `${unit(use.used)} of ${unit(use.limit)}` : unit(use.used));
  return [
    answers(r) && panel('Log and data', [
      !isQuarantined(r) && ['Term', count(r.term)], ['Applied entry', count(r.applied)],
      answers(m) && o.cluster.writes && ['Behind the leader', plural(m.behind, 'entry', 'entries')],
      m.round_trip_ms !== undefined && ['Round trip to the leader', latency(m.round_trip_ms * 1000)],
      ['Keys', count(r.keys)], ['Data', size(r.disk_bytes)],
      r.memory !== undefined && ['Memory for keys', of({ used: r.memory.index_bytes, limit: r.memory.max_bytes }, size)],
      ['Feature level', r.level],
      ['Last backup', r.last_backup ? new Date(r.last_backup).toLocaleString() : 'none'],
    ]),
    v && panel('Machine', [
      ['Sync time, mean', syncTime(v)], ['Syncs over 100 ms', `${count(v.recent.slow_syncs)} of ${count(v.recent.syncs)}`],
      ['Disk', of(v.disk_bytes, size)], ['Memory', of(v.memory_bytes, size)], ['Clients', of(v.clients, count)],
      ['Clock ahead by', `${count(v.clock_offset_ms)} ms`], v.activity !== undefined && ['Running for', duration(v.activity.uptime_ms)],
    ]),
    panel('Identity', [
      ['Id', m.raft_id], m.zone !== undefined && ['Zone', zoneOf(o, m)],
      ['Version', r.version || 'not known'], ['Redis port', r.resp_addr], ['Peer port', r.peer_addr],
      ['Console', r.http_addr && h('a', { href: consoleOf(r, '') }, r.http_addr)], ['Cluster', o.cluster.cluster_id],
    ]),
  ];
}

/**
 * Works out the voters after a change. The leader checks again, and has the last word.
 * @param {Change} change
 * @param {Members} cluster
 * @param {Member} m
 * @param {string} successor the name of the node that replaces m
 * @returns {{voters: {id: string, fit: boolean}[], refusal?: string, remark?: string}}
 */
function foresee(change, cluster, m, successor) {
  const all = votersOf(cluster).map((v) => ({ id: v.id, fit: isFit(v) }));
  const voters = all.filter((v) => v.id !== m.id);
  if (!cluster.leader) return { voters: all, refusal: 'There is no leader that could make the change.' };
  if (change === 'transfer') {
    if (m.vote !== 'voter') return { voters: all, refusal: `${m.id} has no vote, so it cannot lead.` };
    return { voters: all, refusal: isFit(m) ? undefined : `${m.id} cannot lead now. ${sentence(m.problem || 'it is not ready')}` };
  }
  if (change === 'replace') {
    const next = cluster.members.find((n) => n.id === successor && n.raft_id !== m.raft_id);
    if (!successor) return { voters: m.vote === 'voter' ? [...voters, { id: 'NEW', fit: true }] : all };
    if (next && next.vote === 'non-voter') return { voters: all, refusal: `${successor} is a read replica, and never votes.` };
    if (next && next.vote === 'voter') {
      const heir = m.vote === 'voter' && m.zone && cluster.members.some((n) => n.vote === 'standby' && n.zone === m.zone && isFit(n));
      if (heir) return { voters, remark: 'A standby of its zone then gets the free vote.' };
      return m.vote === 'voter' && all.length % 2 === 1 ? { voters: all, refusal: `${successor} votes already. Start a new node with --join, and name that one.` } : { voters };
    }
    return { voters: m.vote === 'voter' ? [...voters, { id: successor, fit: true }] : all, remark: next ? undefined : `No new node ${successor} is seen yet. Start it with --join: the change waits for it.` };
  }
  if (voters.filter((v) => v.fit).length <= voters.length / 2) {
    return { voters, refusal: voters.length === 0 ? `${m.id} is the last voter.` : 'The remaining voters could take no writes. Bring back or replace the others first.' };
  }
  const standby = m.vote === 'voter' && cluster.members.some((n) => n.vote === 'standby' && isFit(n));
  return { voters, remark: `${standby ? 'A standby may then get the free vote. ' : ''}${m.id} can come back only as a new node, with an empty directory.` };
}

/**
 * @param {string} title
 * @param {{id: string, fit: boolean}[]} voters
 * @param {string} leader
 */
function quorum(title, voters, leader) {
  const needed = Math.floor(voters.length / 2) + 1;
  const spare = voters.filter((v) => v.fit).length - needed;
  return h('div', { class: 'quorum', 'data-when': title }, h('h3', {}, title), facts([
    ['Voters', list(voters.map((v) => (v.fit ? v.id : `${v.id} (unfit)`))) || 'none'],
    ['Leader', leader || 'none'],
    ['A write needs', voters.length > 0 ? `${needed} of ${voters.length}` : '–'],
    ['Can lose', h('strong', spare > 0 ? '' : 'warn', spare < 0 ? 'no majority' : plural(spare, 'node').replace(/^0 nodes/, 'no node'))],
  ]));
}

/**
 * Shows what a change leads to, and its command. Only then can it be made.
 * @param {Change} change
 * @param {Member} target
 * @param {AbortSignal} signal
 */
function confirmChange(change, target, signal) {
  const standbys = state.latest ? state.latest.cluster.members.filter((m) => m.vote === 'standby' && m.id !== target.id) : [];
  const successor = h('input', { id: 'successor', value: standbys.length > 0 ? standbys[0].id : '', spellcheck: 'false', autocomplete: 'off', maxlength: 128 });
  const preview = h('div', 'stack');
  const result = h('div');
  const go = h('button', { id: 'confirm', class: change === 'transfer' ? 'primary' : 'danger' }, change === 'transfer' ? `Make ${target.id} leader` : `${changes[change].label} ${target.id}`);
  const close = h('button', { click: () => dialog.close(), autofocus: change !== 'replace' }, 'Cancel');
  const dialog = openDialog(change === 'transfer' ? `Make ${target.id} the leader` : `${changes[change].label} ${target.id}`,
    change === 'replace' && h('label', {}, 'Name of the new node', successor), preview, result, h('div', 'buttons', close, go));
  const draw = () => {
    if (!state.latest || successor.disabled) return;
    const { cluster } = state.latest;
    const m = cluster.members.find((n) => n.raft_id === target.raft_id);
    const name = successor.value.trim();
    const { voters, refusal, remark } = m ? foresee(change, cluster, m, name) : { voters: [], refusal: `${target.id} is no longer a member.`, remark: '' };
    const why = isOld() ? 'The present state is not known.' : refusal;
    const stays = cluster.leader === target.id ? 'another voter' : cluster.leader;
    patch(preview,
      h('div', 'columns', quorum('Now', votersOf(cluster).map((v) => ({ id: v.id, fit: isFit(v) })), cluster.leader), quorum('Afterwards', voters, change === 'transfer' ? target.id : stays)),
      why ? notice('bad', why) : remark && h('p', 'muted', remark),
      h('div', {}, h('h3', {}, 'The same in a terminal'), h('pre', 'command', commandLine(change, target, name))));
    go.disabled = Boolean(why) || change === 'replace' && !name;
  };
  const timer = setInterval(draw, 500);
  dialog.addEventListener('close', () => clearInterval(timer));
  signal.addEventListener('abort', () => dialog.close());
  successor.addEventListener('input', draw);
  go.addEventListener('click', async () => {
    go.hidden = successor.disabled = true;
    close.textContent = 'Close';
    close.focus();
    await carryOut(change, target, successor.value.trim(), dialog, result);
  });
  draw();
}

/**
 * @param {Change} change
 * @param {Member} target
 * @param {string} successor
 */
function commandLine(change, target, successor) {
  const self = state.latest && state.latest.cluster.members.find((m) => m.id === session.node);
  const words = ['raftcask', 'cluster', change, target.id];
  if (change === 'replace') words.push(successor || 'NEW');
  if (self) words.push('--addr', self.resp_addr);
  if (session.user !== 'default') words.push('--user', decode(session.user) || '');
  return words.map((word) => (/^[\w.:@/-]+$/.test(word) ? word : `'${word.replace(/'/g, '\'\\\'\'')}'`)).join(' ');
}

/**
 * Makes a change. A replacement is repeated until it is done, or the dialog is closed.
 * @param {Change} change
 * @param {Member} target
 * @param {string} successor
 * @param {HTMLDialogElement} dialog
 * @param {HTMLElement} result
 */
async function carryOut(change, target, successor, dialog, result) {
  // The id cannot hit a new node of the same name. A replacement compares names.
  const command = change === 'replace' ? ['RAFTCASK', change, encode(target.id), encode(successor)] : ['RAFTCASK', change, encode(target.raft_id)];
  fill(result, notice('idle', 'Asking the leader…'));
  try {
    let answer = json(await call(command));
    while (!answer.done && change === 'replace' && dialog.open) {
      patch(result, notice('idle', `${sentence(answer.message)} Closing this stops the change; it can be begun again.`));
      await rest(1000);
      if (dialog.open) answer = json(await call([...command, 'AGAIN']));
    }
    fill(result, notice('good', sentence(answer.message)));
  } catch (error) {
    fill(result, notice('bad', explain(error), uncertain(error) && ' The change may have been made: look at the nodes before you try again.'));
  }
}
