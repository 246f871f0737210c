import { THRESHOLDS } from '../../../src/tuning/thresholds.ts';
import { failure } from '../../../src/wire/errors.ts';
import { MAX_QUEUED_READS } from '../../../src/wire/limits.ts';
import { failed, type Outcome } from '../../../src/wire/reply.ts';
import { type Client, clientOriginOf, type Responder } from '../../ports/requests.ts';
import { readRangeInSteps, type ScanQuery } from '../../state/queries.ts';
import { Store } from '../../state/store.ts';
import type { Work } from '../../state/work.ts';
import { shuttingDown } from '../cluster/leadership.ts';
import type { ReplicaContext } from '../context.ts';

type Context = Pick<ReplicaContext, 'store' | 'clock' | 'scheduler' | 'memory'>;

const NO_MEMORY = failure(
  'BUSY',
  'this node has no memory left for its long reads; retry later, or read fewer keys at a time',
);

interface LongRead {
  readonly store: Store;
  readonly work: Work<Outcome>;
  readonly responder: Responder;
  /** Whether it may hold a parsed value between two steps. */
  readonly parsesValues: boolean;
  hasStarted: boolean;
}

/**
 * Serves ranges, read-only transactions and `validate`. A request that filters, sorts or reads a past revision can take
 * seconds, which would delay heartbeats and cause an election. So such a request runs in time slices on a copy of the
 * store, while writes and other reads continue. These long reads run one at a time, round-robin across clients.
 */
export class RangeReads {
  readonly #context: Context;
  #queue: LongRead[] = [];
  #isServing = false;
  /** When the first read of the queue began its turn. */
  #turnStartedAt: number | undefined;

  constructor(context: Context) {
    this.#context = context;
  }

  /** Reads the keys as of this call. Returns undefined if that takes long, and then replies later. */
  execute(request: ScanQuery, responder: Responder): Outcome | undefined {
    const origin = clientOriginOf(responder);
    const readFrom = (store: Store) =>
      readRangeInSteps(store, request, responder.login, origin?.maxReplyBytes);
    const liveStore = this.#context.store;
    // Most ranges finish in one step on the live store. Longer ones restart on a copy.
    const parsesValues = request.op === 'validate';
    if (!parsesValues || this.#context.memory.validations.hasRoom) {
      const { done, value } = readFrom(liveStore).next();
      if (done === true) return value;
    }
    if (this.#queue.length >= MAX_QUEUED_READS) {
      const message = `${MAX_QUEUED_READS} long range reads are already queued at this node; retry later`;
      return failed(failure('BUSY', message));
    }
    const latestCopy = this.#queue.at(-1)?.store;
    const isCurrent = latestCopy?.rev === liveStore.rev && latestCopy.access === liveStore.access;
    const store = isCurrent ? latestCopy : new Store(liveStore);
    origin?.onLongRead?.();
    this.#queue.push({ store, work: readFrom(store), responder, parsesValues, hasStarted: false });
    this.#context.memory.readers.add(this.#cancelAll);
    this.#startServing();
    return undefined;
  }

  readonly #startServing = (): void => {
    if (!this.#isServing) this.#context.scheduler.runSoon('longReads', this.#serveQueue());
    this.#isServing = true;
  };

  /** It holds no read while it is paused, so that the copy of a cancelled one is freed at once. */
  *#serveQueue(): Work<void> {
    const { clock, memory } = this.#context;
    let now = clock.now();
    while (this.#chooseFirstRead()) {
      now = this.#stepFirstRead(now);
      memory.readers.notifyIfShort();
      if (this.#queue.length > 0) yield;
    }
    this.#isServing = false;
    if (this.#queue.length === 0) memory.readers.delete(this.#cancelAll);
  }

  /** Puts a read that may run at the front of the queue. Returns false if there is none. */
  #chooseFirstRead(): boolean {
    const { validations } = this.#context.memory;
    const [read] = this.#queue;
    if (read === undefined) return false;
    if (!read.parsesValues || read.hasStarted || validations.mayStartRead) return true;
    // A write may be waiting for the room of a paused read, so that one must finish first.
    const paused = this.#queue.find(holdsValues);
    if (paused === undefined) validations.awaitRoomForRead(this.#startServing);
    else this.#queue = [paused, ...this.#queue.filter(other => other !== paused)];
    return paused !== undefined;
  }

  /** Returns the time at which the step ended. */
  #stepFirstRead(startedAt: number): number {
    const read = this.#queue[0] as LongRead;
    this.#turnStartedAt ??= startedAt;
    const step = isAwaited(read, startedAt) ? read.work.next() : undefined;
    const isFirstStep = !read.hasStarted;
    read.hasStarted = true;
    if (isFirstStep) this.#countValidations();
    const now = this.#context.clock.now();
    if (step?.done === true) this.#queue.shift();
    if (step?.done !== false || (now - this.#turnStartedAt >= THRESHOLDS.readTurnMs && this.#canPause(read)))
      this.#endTurn(clientOf(read), now);
    if (step?.done === true) read.responder.reply(step.value);
    return now;
  }

  readonly #cancelAll = (): void => {
    const reads = this.#queue.splice(0);
    this.#turnStartedAt = undefined;
    this.#countValidations();
    for (const { responder } of reads) responder.reply(failed(NO_MEMORY));
  };

  /**
   * The memory of a long read grows with the stored data, so only a few may be in progress. One that parses values also
   * needs room for a value of each of those, and of the read that runs next.
   */
  #canPause({ parsesValues }: LongRead): boolean {
    const startedCount = this.#queue.filter(({ hasStarted }) => hasStarted).length;
    if (startedCount > THRESHOLDS.pausedReads) return false;
    return !parsesValues || startedCount < this.#context.memory.maxValidations;
  }

  /** Removes all abandoned reads, and moves those of this client to the back. */
  #endTurn(client: ReturnType<typeof clientOf>, now: number): void {
    this.#turnStartedAt = undefined;
    const rest = this.#queue.filter(read => isAwaited(read, now));
    const others = rest.filter(read => clientOf(read) !== client);
    this.#queue = others.concat(rest.filter(read => clientOf(read) === client));
    this.#countValidations();
  }

  #countValidations(): void {
    this.#context.memory.validations.setReadCount(this.#queue.filter(holdsValues).length);
  }

  shutDown(): void {
    for (const { responder } of this.#queue.splice(0)) responder.reply(failed(shuttingDown()));
  }
}

function holdsValues({ parsesValues, hasStarted }: LongRead): boolean {
  return parsesValues && hasStarted;
}

/** Whether the client is still waiting for this read. After the deadline, the client has received a timeout error. */
function isAwaited({ responder }: LongRead, now: number): boolean {
  const origin = clientOriginOf(responder);
  return responder.deadline > now && origin?.isAbandoned !== true && origin?.client?.isClosed !== true;
}

/** Identifies a read's client. Requests of the etcd and HTTP APIs have no `client`, so their address is used. */
function clientOf({ responder }: LongRead): Client | string | undefined {
  const origin = clientOriginOf(responder);
  return origin?.client ?? origin?.identity?.address;
}
