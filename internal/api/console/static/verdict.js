// One sentence on the state of the cluster, and the next step.

import { answers, isFit, isQuarantined, votersOf } from './cluster.js';
import { duration, list, plural, sentence } from './format.js';

/** @typedef {import('./cluster.js').Member} Member */

/**
 * @typedef {object} Verdict
 * @property {import('./dom.js').Tone} tone
 * @property {string} brief for the header and the title of the tab
 * @property {string} says
 * @property {string} next
 * @property {string} [command]
 * @property {boolean} [stopNone] next says that no node may be stopped
 * @property {string[]} [checks] the checks of the doctor whose findings it restates
 * @property {string[]} [about] the nodes for which it does so
 * @property {string} [words] what such a finding says, if the check has others too
 */

// An election takes a second or two. A cluster that has no leader for longer has another problem.
const electionMS = 10000;

const checkReach = 'check the network to the peer port, and --peer-advertise';

// This is for a verdict that has a node's problem and all of its remedy.
const ofNodes = { checks: ['majority', 'nodes'] };

/** @param {Member[]} members */
const names = (members) => list(members.map((m) => m.id));

/** @param {Member} m */
export const isFull = (m) => (m.problem || '').includes('disk is full');

/**
 * Reports whether the verdict gives a finding's cause and its remedy, so that the page need not show both.
 * @param {Verdict} verdict
 * @param {import('./cluster.js').Finding} finding
 */
export function restates({ checks = [], about = [], words = '' }, { check, nodes = [], text }) {
  return checks.includes(check) && nodes.every((id) => about.includes(id)) && text.includes(words);
}

/** @param {Member[]} members */
const ids = (members) => members.map((m) => m.id);

/**
 * @param {import('./cluster.js').Overview} o
 * @returns {Verdict}
 */
export function judge(o) {
  if (o.cluster.cluster_id === '' || o.cluster.voters === 0) {
    return {
      tone: 'warn', brief: 'No cluster', says: `${o.node} is in no cluster yet.`,
      next: 'Start the other nodes, and check this one\'s --join and secret. If this is a new cluster, create it once they run:', command: 'raftcask cluster init',
      checks: ['majority'],
    };
  }
  return o.cluster.writes ? withWrites(o) : withoutWrites(o);
}

/**
 * @param {import('./cluster.js').Overview} o
 * @returns {Verdict}
 */
function withWrites({ cluster, findings = [] }) {
  const rests = `Each acknowledged write is on at least ${cluster.quorum} of ${cluster.voters} disks.`;
  const spare = `the cluster can lose ${['no further node', 'one node'][cluster.can_lose] || `${cluster.can_lose} nodes`}`;
  const unwell = cluster.members.filter((m) => m.vote !== 'not-a-member' && !isFit(m));
  if (cluster.members.some((m) => m.role === 'leader' && m.memory?.full)) {
    return {
      tone: 'bad', brief: 'Memory is full', says: 'New keys are refused: the keys fill the memory.',
      next: 'Reads, overwrites and deletions go on. Delete keys, or give the nodes more memory or a higher --max-memory.',
      checks: ['memory'], about: ids(cluster.members), words: 'writes that add keys are refused',
    };
  }
  if (unwell.length > 0) {
    const first = unwell.find((m) => m.vote === 'voter') || unwell[0];
    return {
      tone: 'warn', brief: `${names(unwell)} ${unwell.length > 1 ? 'need' : 'needs'} attention`, says: `Writes go on, ${cluster.can_lose === 0 ? 'but' : 'and'} ${spare}.`,
      checks: ['majority'], about: [first.id], ...remedy(first, cluster.members),
    };
  }
  if (cluster.can_lose === 0) {
    return {
      tone: 'warn', brief: 'Can lose no node', says: 'Writes go on, but the cluster can lose no node.',
      next: `${cluster.voters === 1 ? 'Each acknowledged write is on one disk only.' : rests} Three nodes survive a failure: start more, and give all of them --join.`,
    };
  }
  const actions = findings.filter((f) => f.status === 'action').length;
  const todo = `${plural(actions, 'finding')} ${actions === 1 ? 'needs' : 'need'} action`;
  return { tone: 'good', brief: actions > 0 ? `Writes are safe · ${plural(actions, 'finding')}` : 'Writes are safe', says: `Writes are safe, and ${spare}.`, next: `${rests} ${actions > 0 ? `${todo}.` : 'No check asks for action.'}` };
}

/**
 * Says what to do about a member that cannot take part in writes.
 * @param {Member} m
 * @param {Member[]} members A node that heals is among them twice: with its old data directory, and with the new one.
 */
function remedy(m, members) {
  const disk = members.find((other) => other.id === m.id && other.disk && other.disk.stage !== 'healed')?.disk;
  if (disk?.stage === 'manual' && disk.advice) return { ...byHand(m, disk), ...ofNodes };
  if (disk?.stage === 'waiting' || disk?.stage === 'copying') {
    const says = disk.stage === 'waiting' ? `waits to heal its data directory${disk.waits ? `, for ${disk.waits}` : ''}` : 'is healing its data directory';
    return { next: `${m.id} ${says}. Stop no node, and delete nothing.`, stopNone: true, ...(!disk.advice && ofNodes) };
  }
  if (!answers(m)) {
    return {
      next: `${m.id} does not answer. Start it again. If it runs, ${checkReach}. If it is lost for good, start a new node and run:`,
      command: `raftcask cluster replace ${m.id} NEW`, ...ofNodes,
    };
  }
  if (isFull(m)) return { next: `The disk of ${m.id} is full. Make room there, and it catches up by itself.`, checks: ['majority', 'nodes', 'disk'] };
  if (/behind|has applied/.test(m.problem || '')) {
    const hasOtherCause = m.problem?.includes(', ');
    return { next: `${m.id} is ${plural(m.behind, 'entry', 'entries')} behind. Stop no node until it has caught up.`, stopNone: true, ...(!hasOtherCause && ofNodes) };
  }
  // The doctor's finding has the cause and the remedy.
  return { next: `${m.id} is not ready. If this lasts, run:`, command: 'raftcask doctor' };
}

/**
 * Passes on what a node advises when its healing needs a person.
 * @param {Member} m
 * @param {NonNullable<Member['disk']>} disk
 */
function byHand(m, disk) {
  return { next: `${m.id} does not heal by itself: ${disk.waits}. ${disk.advice}.`, command: disk.command };
}

/**
 * @param {import('./cluster.js').Overview} o
 * @returns {Verdict}
 */
function withoutWrites(o) {
  const { cluster } = o;
  const stuck = cluster.members.find((m) => m.disk?.stage === 'manual' && m.disk.command?.startsWith('raftcask recover'));
  if (stuck?.disk) return { tone: 'bad', brief: 'Needs a person', says: 'The cluster takes no writes until a person decides.', checks: ['majority', 'nodes'], about: [stuck.id], ...byHand(stuck, stuck.disk) };
  const voters = votersOf(cluster);
  const silent = voters.filter((m) => !answers(m));
  const full = voters.filter(isFull);
  const since = o.now - o.no_writes_since;
  if (voters.length - silent.length < cluster.quorum) {
    return {
      tone: 'bad', brief: 'No majority', says: `${o.node} reaches no majority, and takes no writes.`,
      next: `${names(silent)} ${silent.length > 1 ? 'do' : 'does'} not answer. If they run, ${o.node} is cut off, and they may be serving without it: ${checkReach}. If not, start them again. Only if they are lost for good, read:`,
      command: 'raftcask recover --help', checks: ['majority', 'nodes'], about: ids(silent),
    };
  }
  if (full.length > 0 && voters.length - silent.length - full.length < cluster.quorum) {
    return {
      tone: 'bad', brief: 'Disks are full', says: `Writes are refused: ${full.length > 1 ? `the disks of ${names(full)} are` : `the disk of ${names(full)} is`} full.`,
      next: 'Make room or delete keys. Writes then resume by themselves.', checks: ['majority', 'nodes', 'disk'], about: ids(full),
    };
  }
  const voting = voters.filter((m) => answers(m) && !isQuarantined(m));
  if (since < electionMS && voting.length >= cluster.quorum) {
    return {
      tone: 'warn', brief: 'Election', says: 'The nodes are electing a leader.',
      next: `${voters.length - silent.length} of ${voters.length} voters answer, which is enough. Writes resume by themselves, and no acknowledged write is lost.`,
      checks: ['majority'],
    };
  }
  const reasons = voters.filter((m) => m.problem).map((m) => `${m.id}: ${sentence(m.problem || '')}`);
  return { tone: 'bad', brief: 'No writes', says: `${o.node} has taken no writes for ${duration(since)}.`, next: `${reasons.join(' ')} To find the cause, run:`, command: 'raftcask doctor', checks: ['majority'] };
}
