// What the page knows about the cluster: the answers to RAFTCASK OVERVIEW, once a second.

import { call, json, openSession, outcomeOf, request, rest, session } from './api.js';

/**
 * @typedef {object} Vitals
 * @property {{used: number, limit: number}} disk_bytes
 * @property {{used: number, limit: number}} memory_bytes
 * @property {{used: number, limit: number}} clients
 * @property {{syncs: number, slow_syncs: number, sync_seconds: number}} recent
 * @property {{uptime_ms: number}} [activity]
 * @property {number} clock_offset_ms
 * @property {Record<string, string>} settings
 *
 * @typedef {object} Member
 * @property {string} id
 * @property {string} raft_id
 * @property {'leader' | 'follower' | 'candidate' | 'non-voter' | 'unreachable'} role
 * @property {'voter' | 'standby' | 'non-voter' | 'not-a-member'} vote
 * @property {string} [zone]
 * @property {string} resp_addr
 * @property {string} http_addr
 * @property {string} peer_addr
 * @property {string} version
 * @property {{index_bytes: number, max_bytes: number, full?: boolean}} [memory]
 * @property {number} term
 * @property {number} applied
 * @property {number} behind
 * @property {number} [round_trip_ms] to the leader
 * @property {number} keys
 * @property {number} disk_bytes
 * @property {number} level
 * @property {boolean} ready
 * @property {boolean} may_stop
 * @property {string} [problem]
 * @property {{fault: string, stage: 'waiting' | 'copying' | 'manual' | 'healed', waits?: string, advice?: string, command?: string}} [disk]
 * @property {string} [last_backup]
 * @property {Vitals} [vitals]
 *
 * @typedef {object} Members
 * @property {string} cluster_id
 * @property {string} leader
 * @property {number} voters
 * @property {number} quorum
 * @property {boolean} writes
 * @property {number} can_lose
 * @property {string} [preferred_zone]
 * @property {string[]} [critical_zones] those whose loss would stop all writes
 * @property {Member[]} members
 *
 * @typedef {object} Point
 * @property {number} at
 * @property {number} writes
 * @property {number} reads
 * @property {number} [refused]
 * @property {number} [unknown]
 * @property {number} [write_p99_us]
 * @property {number} [sync_us]
 * @property {number} [missing]
 * @property {boolean} [no_writes]
 *
 * @typedef {{at: number, kind: 'election' | 'trouble' | 'relief' | 'info', text: string}} Happening
 *
 * @typedef {{check: string, status: 'ok' | 'unknown' | 'note' | 'action', nodes?: string[], text: string, remedy?: string}} Finding
 *
 * @typedef {object} Overview
 * @property {string} node
 * @property {number} started
 * @property {number} now
 * @property {number} at
 * @property {Members} cluster
 * @property {Record<string, {at: number, status: Member}>} last_seen
 * @property {number} no_writes_since
 * @property {Point[]} points
 * @property {Happening[]} events
 * @property {Finding[]} [findings] those of raftcask doctor
 */

export const hourMS = 3600000;
// The node looks once a second, and a look at a member that hangs takes two more.
const oldAfterMS = 6000;

export const state = {
  /** @type {Overview | null} the last answer */
  latest: null,
  /** @type {Point[]} */
  points: [],
  /** @type {Happening[]} */
  events: [],
  /** When the node last answered, by the browser's clock. */
  heard: 0,
  /** @type {unknown} why the last request has failed, or null */
  failure: null,
};

/** Returns the present time by the node's clock. */
export const now = () => (state.latest ? state.latest.now + Date.now() - state.heard : Date.now());

/** Reports whether the figures on the page may no longer be true. */
export const isOld = () => state.failure !== null || state.latest !== null && now() - state.latest.at > oldAfterMS;

/** @param {Member} m */
export const answers = (m) => m.role !== 'unreachable';

/**
 * Reports whether a member cannot use its data. It then runs no Raft, and does not vote.
 * @param {Member} m
 */
export const isQuarantined = (m) => m.role === 'candidate' && m.term === 0 && m.disk !== undefined && m.disk.stage !== 'healed';

/**
 * Reports whether a member could take part in the next write.
 * @param {Member} m
 */
export const isFit = (m) => answers(m) && m.ready && !m.problem;

/** @param {Members} cluster */
export const votersOf = (cluster) => cluster.members.filter((m) => m.vote === 'voter');

/**
 * Keeps the state current until the signal is aborted.
 * @param {AbortSignal} signal
 * @param {() => void} changed
 */
export async function watchCluster(signal, changed) {
  Object.assign(state, { latest: null, points: [], events: [], heard: Date.now(), failure: null });
  while (!signal.aborted) {
    const began = Date.now();
    try {
      await look({ signal, timeoutMS: state.latest ? 3000 : 12000 });
      state.heard = Date.now();
      state.failure = null;
    } catch (error) {
      if (signal.aborted) return;
      state.failure = error;
      if (outcomeOf(error) === 'denied') { // the user has lost a right
        state.latest = null;
        await openSession().catch(() => {}); // the next look tries again
      }
    }
    changed();
    await rest(began + 1000 - Date.now());
  }
}

/** @param {import('./api.js').RequestOptions} requestOptions */
async function look(requestOptions) {
  if (!session.may.overview) {
    await request('session', undefined, requestOptions); // only to notice if the node is gone
    return;
  }
  const before = state.latest;
  /** @type {Overview} */
  const o = json(await call(['RAFTCASK', 'OVERVIEW', before ? before.at : 0], requestOptions));
  if (o.at === 0) return; // the node has only just started
  // Behind a load balancer, or after the clock was set back, the answer does not continue the last one.
  if (before && (o.node !== before.node || o.at < before.at)) {
    Object.assign(state, { latest: null, points: [], events: [] });
    return;
  }
  session.node = o.node;
  state.latest = o;
  state.points = state.points.filter((p) => p.at > o.now - hourMS).concat(o.points);
  state.events = state.events.filter((e) => e.at > o.now - hourMS).concat(o.events);
}
