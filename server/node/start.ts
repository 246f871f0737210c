import { setMaxListeners } from 'node:events';
import type { Vote } from '../../src/raft/log.ts';
import { formatAddress } from '../../src/wire/address.ts';
import { rejectRequest } from '../../src/wire/errors.ts';
import { ETCD_HISTORY_TIME_MS } from '../../src/wire/limits.ts';
import { OPS } from '../../src/wire/ops.ts';
import { outcomeOfError } from '../../src/wire/reply.ts';
import { LineServer } from '../api/lines/server.ts';
import { deriveClusterId } from '../disk/data-directory.ts';
import { type OpenedJournal, openJournal } from '../disk/journal-open.ts';
import { snapshotLimitsOf } from '../memory/headroom.ts';
import { PROCESS_HEAP } from '../memory/heap.ts';
import { Ledger } from '../memory/ledger.ts';
import { NO_SECURITY } from '../net/security.ts';
import { raftCodec } from '../peers/codec.ts';
import { queryStatus } from '../peers/query-node.ts';
import { PacedClock } from '../ports/paced-clock.ts';
import type { StatusQuery } from '../replica/cluster/membership.ts';
import type { RaftStage } from '../replica/replica.ts';
import { limitsForHeap, maxDecodedBytes, NO_COMPACTION } from '../replica/snapshots/compaction.ts';
import { viewOf } from '../replica/view.ts';
import { DEFAULT_HISTORY } from '../state/history.ts';
import { DRAIN_TIMEOUT_MS, handOver } from './hand-over.ts';
import type { NodeInspector, NodeOptions, RunningNode } from './options.ts';
import { RaftNode } from './raft-node.ts';
import { createDialer, listen } from './transports.ts';
import { resetUser } from './user-reset.ts';

const FIRST_STAGE_WITH_ELECTIONS = OPS['transfer-leader'].stage;

/** Asks a node for its status over a separate connection. */
function createStatusQuery(
  { id, platform, security, peerProxy: proxy }: NodeOptions,
  signal: AbortSignal,
): StatusQuery {
  const options = { platform, security, proxy, signal };
  return (node, timeout, done, cluster) => {
    const member = cluster === undefined ? undefined : { id, cluster };
    queryStatus(node, timeout, options, member).then(done, error => done(outcomeOfError(error)));
  };
}

/** A stage with a fixed leader must not reuse a log that another leader, or a stage with elections, wrote. */
function assertSameFixedLeader(data: string, { number, leader }: RaftStage, { term, votedFor }: Vote): void {
  if (leader === undefined) return;
  const hint = `run stage ${FIRST_STAGE_WITH_ELECTIONS} or later on it`;
  if (term > 1) {
    const message = `${data} has held elections (it is in term ${term}), but stage ${number} has none`;
    rejectRequest('BAD_REQUEST', `${message}: ${hint}`);
  }
  if (votedFor !== null && votedFor !== leader) {
    const message = `${data} was written with the fixed leader ${votedFor}, not ${leader}`;
    rejectRequest('BAD_REQUEST', `${message}: give --nodes with ${votedFor} first, or ${hint}`);
  }
}

/** The timing and the limits. Their defaults depend on the stage and on the size of the heap. */
function resolveLimits(
  { timing, limits, history, etcd }: NodeOptions,
  { number }: RaftStage,
  ledger: Ledger,
) {
  return {
    timing,
    limits: number < OPS.snapshot.stage ? NO_COMPACTION : { ...limitsForHeap(ledger), ...limits },
    history: history ?? {
      ...DEFAULT_HISTORY,
      // The history is limited in characters and the ledger in bytes, and V8 may use two bytes per character.
      characters: Math.min(DEFAULT_HISTORY.characters, ledger.accounts.history.maxBytes / 2),
      ...(etcd !== undefined && { extendedTime: ETCD_HISTORY_TIME_MS }),
    },
  };
}

function createInspector(node: RaftNode, clock: PacedClock): NodeInspector {
  return {
    view: () => {
      const replica = node.replica;
      return replica && viewOf(replica.core, replica.store);
    },
    onSend: listener => node.onSend(listener),
    setPace: pace => {
      clock.pace = pace;
    },
  };
}

/** Opens the sockets of a node, and starts it. */
async function runNode(
  node: RaftNode,
  server: LineServer,
  journal: OpenedJournal,
  options: NodeOptions,
): Promise<RunningNode> {
  const { clock } = server;
  /** Closes the client connections first, and then the peer connections. */
  const disconnect = async () => {
    node.stopWaiting();
    await server.close();
    node.stop();
  };
  const addresses = await listen(server, options);
  const { meter } = server;
  if (meter !== undefined) journal.storage.onSynced = elapsedMs => meter.recordSync(elapsedMs);
  try {
    node.start(addresses, options.nodes);
    await node.waitForBootstrap();
  } catch (error) {
    // Close the ports after a failed start, or the server would keep serving requests.
    await disconnect();
    throw error;
  }
  const cancelUserReset = resetUser(node, clock, options.data ?? '');
  return {
    ...addresses,
    onMemberState: listener => node.onMemberState(listener),
    close: async () => {
      cancelUserReset();
      const { replica } = node;
      const hasElections = node.stage >= FIRST_STAGE_WITH_ELECTIONS;
      if (replica !== undefined) await handOver({ replica, server, hasElections, timing: options.timing });
      // The replica keeps running while requests drain, and fails those that it cannot finish in time.
      const abortTimer = clock.after(DRAIN_TIMEOUT_MS, () => node.replica?.abortPendingRequests());
      await disconnect();
      abortTimer.stop();
    },
  };
}

/** Starts a node of a stage that keeps a log, from its data directory. */
export async function startRaftNode(options: NodeOptions, stage: RaftStage): Promise<RunningNode> {
  const { id, nodes, data, platform, ledger = new Ledger(PROCESS_HEAP) } = options;
  if (data === undefined)
    rejectRequest('BAD_REQUEST', `stage ${stage.number} needs a data directory: pass --data DIR`);
  if (nodes !== undefined && !nodes.some(node => node.id === id)) {
    rejectRequest('BAD_REQUEST', `${id} is not in --nodes ${nodes.map(node => node.id).join(', ')}`);
  }
  const bounds = resolveLimits(options, stage, ledger);
  const identity = { node: id, ...(nodes === undefined ? {} : { cluster: deriveClusterId(nodes) }) };
  const journal = await (options.openJournal ?? openJournal)(data, identity, {
    clock: platform.clock,
    heap: ledger.heap,
    maxStoreBytes: snapshotLimitsOf(ledger).storeBytes,
    maxDecodedBytes: maxDecodedBytes(ledger),
    ...(options.segmentBytes !== undefined && { segmentBytes: options.segmentBytes }),
  });
  const queries = new AbortController();
  setMaxListeners(0, queries.signal); // each pending query listens
  const release = (): Promise<void> => {
    queries.abort();
    return journal.storage.close();
  };
  try {
    const { snapshot, vote } = journal.recovered;
    if (snapshot !== undefined && stage.number < OPS.snapshot.stage) {
      const message = `${data} begins with a snapshot, which stage ${stage.number} cannot read`;
      rejectRequest('BAD_REQUEST', `${message}: run stage ${OPS.snapshot.stage} or later on it`);
    }
    assertSameFixedLeader(data, stage, vote);
    const dial = await createDialer(options);
    const clock = new PacedClock(platform.clock);
    const { security = NO_SECURITY, peerProxy } = options;
    const nodeOptions = {
      id,
      stage,
      journal,
      dial,
      codec: raftCodec,
      queryStatus: createStatusQuery(options, queries.signal),
      signal: queries.signal,
      platform,
      clock,
      random: platform.random,
      tokenTtlMs: options.tokenTtlMs,
      security,
      peerProxy,
      ...bounds,
      leaderPriority: options.leaderPriority,
      holdsLevel: options.holdsLevel,
      bootstrapDelayMs: options.bootstrapDelayMs,
      server: () => server,
      ledger,
    };
    const node = new RaftNode(nodeOptions, formatAddress(options.listen));
    const server: LineServer = new LineServer(node.requests, { ...options, ledger });
    server.peers = node;
    const running = await runNode(node, server, journal, options);
    return {
      ...running,
      close: () => running.close().then(release),
      inspector: createInspector(node, clock),
      frontend: server,
    };
  } catch (error) {
    await release();
    throw error;
  }
}
