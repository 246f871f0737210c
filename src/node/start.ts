import { clusterOf } from '../disk/data-directory.ts';
import { type OpenedJournal, openJournal } from '../disk/journal-open.ts';
import { DEFAULT_HISTORY } from '../state/history.ts';
import { askNode } from '../peers/ask-node.ts';
import { raftCodec } from '../peers/codec.ts';
import { PacedClock, systemClock } from '../ports/clock.ts';
import { DEFAULT_TIMING, type Timing } from '../raft/core.ts';
import type { Vote } from '../raft/log.ts';
import { MOST_BYTES, NO_COMPACTION } from '../replica/compaction.ts';
import type { AskStatus } from '../replica/membership.ts';
import type { RaftStage } from '../replica/replica.ts';
import { viewOf } from '../replica/view.ts';
import { boundedByHeap, Heap } from '../net/heap.ts';
import { OPEN } from '../net/security.ts';
import { LineServer } from '../api/lines/server.ts';
import { formatAddress } from '../wire/address.ts';
import { refuse } from '../wire/errors.ts';
import { OPS } from '../wire/ops.ts';
import { outcomeOf } from '../wire/reply.ts';
import type { Inside, NodeOptions, RunningNode } from './options.ts';
import { RaftNode } from './raft-node.ts';
import { dialOf, listen } from './transports.ts';
import { resetUser } from './user-reset.ts';

/** Milliseconds that a shutdown waits for pending changes and reads. */
const SHUTDOWN_TIMEOUT = 1_500;

/** How long a shutdown waits for another leader: in milliseconds, and in election timeouts. The longer time counts. */
const TRANSFER_TIMEOUT = 1_500;
const ELECTIONS = 3;

const FIRST_STAGE_WITH_ELECTIONS = OPS['transfer-leader'].stage;

/** Asks a node for its status over a separate connection. */
function askStatus({ security, peerProxy: proxy }: NodeOptions): AskStatus {
  return (node, timeout, done) => {
    askNode(node, { op: 'status' }, timeout, { security, proxy }).then(done, error => done(outcomeOf(error)));
  };
}

/** A stage without elections must not continue a log of another leader, or a log with elections. */
function refuseOtherLeaders(data: string, { number, leader }: RaftStage, { term, votedFor }: Vote): void {
  if (leader === undefined) return;
  const remedy = `run stage ${FIRST_STAGE_WITH_ELECTIONS} or later on it`;
  if (term > 1) {
    const words = `${data} has held elections (it is in term ${term}), but stage ${number} has none`;
    refuse('BAD_REQUEST', `${words}: ${remedy}`);
  }
  if (votedFor !== null && votedFor !== leader) {
    const words = `${data} has ${votedFor} as its only leader, not ${leader}`;
    refuse('BAD_REQUEST', `${words}: give --nodes with ${votedFor} first, or ${remedy}`);
  }
}

/** The timing and the limits. Their defaults depend on the stage and on the size of the heap. */
function boundsOf({ timing, limits, history }: NodeOptions, { number }: RaftStage) {
  // When a node starts, it reads all entries after the last snapshot into memory.
  const most = boundedByHeap(MOST_BYTES);
  return {
    timing,
    limits:
      number < OPS.snapshot.stage ? NO_COMPACTION : { ...(most < MOST_BYTES && { bytes: most }), ...limits },
    history: history ?? { ...DEFAULT_HISTORY, characters: boundedByHeap(DEFAULT_HISTORY.characters) },
  };
}

function insideOf(node: RaftNode, clock: PacedClock): Inside {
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
async function run(
  node: RaftNode,
  server: LineServer,
  journal: OpenedJournal,
  options: NodeOptions,
): Promise<RunningNode> {
  /** Closes the connections, those of clients first. */
  const disconnect = async () => {
    node.stopWaiting();
    await server.close();
    node.stop();
  };
  const opened = await listen(server, options);
  const { meter } = server;
  if (meter !== undefined) journal.storage.onSynced = milliseconds => meter.synced(milliseconds);
  try {
    node.start(opened, options.nodes);
    await node.waitForBootstrap();
  } catch (error) {
    // Otherwise the server would go on answering requests.
    await disconnect();
    throw error;
  }
  const giveUpReset = resetUser(node, options.id, options.data ?? '');
  return {
    ...opened,
    onMemberState: listener => node.onMemberState(listener),
    close: async () => {
      giveUpReset();
      await resign(node, options.timing);
      await settle(node);
      // The replica runs on while requests are pending, and answers those that it cannot finish in time.
      const late = setTimeout(() => node.replica?.giveUp(), SHUTDOWN_TIMEOUT);
      await disconnect();
      clearTimeout(late);
      await journal.storage.close();
    },
  };
}

/** A leader transfers leadership before it stops, so that the other nodes need not wait for an election timeout. */
async function resign(node: RaftNode, { tick, electionTicks }: Timing = DEFAULT_TIMING): Promise<void> {
  const replica = node.replica;
  if (replica?.resign() !== true) return;
  const { state } = replica.core;
  const end = performance.now() + Math.max(TRANSFER_TIMEOUT, ELECTIONS * electionTicks * tick);
  while (performance.now() < end) {
    if (state.role !== 'leader' && state.leader !== null) return;
    // If the successor has not taken over within an election timeout, another node may be faster.
    if (state.role === 'leader' && state.transfer === undefined && !replica.resign()) return;
    await new Promise(resolve => setTimeout(resolve, 10));
  }
}

/**
 * Waits until the requests of other nodes are answered. If the connections were closed first, the answers would be
 * lost.
 */
async function settle(node: RaftNode): Promise<void> {
  const end = performance.now() + SHUTDOWN_TIMEOUT;
  for (let hasPendingAnswers = true; hasPendingAnswers && performance.now() < end; ) {
    hasPendingAnswers = node.replica?.hasPendingAnswers === true;
    // Waits once more after the last answer, since that may not have been sent yet.
    await new Promise(resolve => setTimeout(resolve, 10));
  }
}

/** Starts a node of a stage that keeps a log, from its data directory. */
export async function startRaftNode(options: NodeOptions, stage: RaftStage): Promise<RunningNode> {
  const { id, nodes, data } = options;
  if (data === undefined)
    refuse('BAD_REQUEST', `stage ${stage.number} keeps a log: name its folder with --data DIR`);
  if (nodes !== undefined && !nodes.some(node => node.id === id)) {
    refuse('BAD_REQUEST', `${id} is not in --nodes ${nodes.map(node => node.id).join(', ')}`);
  }
  const bounds = boundsOf(options, stage);
  const identity = { node: id, ...(nodes === undefined ? {} : { cluster: clusterOf(nodes) }) };
  const journal = await openJournal(data, identity, {
    maxHistoryCharacters: bounds.history.characters,
    maxDecodedBytes: boundedByHeap(Number.POSITIVE_INFINITY),
  });
  try {
    const { snapshot, vote } = journal.recovered;
    if (snapshot !== undefined && stage.number < OPS.snapshot.stage) {
      const words = `${data} begins with a snapshot, which stage ${stage.number} cannot read`;
      refuse('BAD_REQUEST', `${words}: run stage ${OPS.snapshot.stage} or later on it`);
    }
    refuseOtherLeaders(data, stage, vote);
    const dial = await dialOf(options);
    const clock = new PacedClock(systemClock);
    const { security = OPEN, peerProxy } = options;
    const ports = { dial, codec: raftCodec, ask: askStatus(options), clock, random: Math.random };
    const address = formatAddress(options.listen);
    const node = new RaftNode(
      {
        id,
        stage,
        journal,
        ...ports,
        security,
        peerProxy,
        ...bounds,
        holdsLevel: options.holdsLevel,
        bootstrapDelayMs: options.bootstrapDelayMs,
        server: () => server,
        memory: new Heap(),
      },
      address,
    );
    const server: LineServer = new LineServer(node.requests, options);
    server.peers = node;
    const running = await run(node, server, journal, options);
    return { ...running, inside: insideOf(node, clock) };
  } catch (error) {
    await journal.storage.close();
    throw error;
  }
}
