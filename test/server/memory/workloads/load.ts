import type { EtcdMethodName } from '../../../../server/api/etcd/server.ts';
import { MAX_RESULTS_PER_SESSION } from '../../../../src/wire/limits.ts';
import type { Retention } from '../../../../src/wire/op-traits.ts';
import { OPS, type OpName } from '../../../../src/wire/ops.ts';
import { ETCD_WORKLOADS } from './etcd-methods.ts';
import { OPERATION_WORKLOADS } from './operations.ts';
import { type ProbedNode, TIMEOUT_MS } from './probed-node.ts';
import { isRefusal, type Result, sendCalls, sendLines } from './senders.ts';
import { Shape, type Size, type Workload } from './workload.ts';

/** The first round shows whether a request retains more than a few hundred bytes. Later rounds are longer. */
const FIRST_ROUND_REQUESTS = { small: 200, maximal: 2, slow: 2 };
const MAX_ROUND_FACTOR = 8;
const MIN_GROWTH_BYTES = 65_536;
/** A session evicts large results beyond a limit of its own, so those are spread over many sessions. */
const RESULTS_PER_SESSION = { small: MAX_RESULTS_PER_SESSION, maximal: 8 };

/** One operation at one size. */
export interface Load {
  readonly name: OpName | EtcdMethodName;
  readonly workload: Workload;
  readonly size: Size;
  readonly retains: Retention;
  /** Whether the writes belong to sessions that never acknowledge a result. */
  readonly hasSession: boolean;
}

export function describeLoad({ name, size, hasSession }: Load): string {
  return `${size} ${name}${hasSession ? ' in a session' : ''}`;
}

/** Every operation and etcd method at each size that it has, and every write also in a session. */
export function allLoads(): Load[] {
  const operations = (Object.keys(OPS) as OpName[]).flatMap(name => {
    const { kind, retains } = OPS[name];
    const load = { name, workload: OPERATION_WORKLOADS[name], retains, hasSession: false };
    return kind === 'change' ? [load, { ...load, retains: 'metadata' as const, hasSession: true }] : [load];
  });
  const methods = (Object.keys(ETCD_WORKLOADS) as EtcdMethodName[]).map(name => {
    const workload = ETCD_WORKLOADS[name];
    return { name, workload, retains: workload.retains, hasSession: false };
  });
  return [...operations, ...methods].flatMap(load => sizesOf(load.workload).map(size => ({ ...load, size })));
}

function sizesOf({ request, setUp }: Workload): Size[] {
  const [small, maximal] = (['small', 'maximal'] as const).map(size =>
    JSON.stringify([request(0, new Shape(size)), setUp?.(new Shape(size))[0]]),
  );
  return small === maximal ? ['small'] : ['small', 'maximal'];
}

/** Repeats the requests of one load. */
class Repeater {
  readonly load: Load;
  readonly results = new Set<Result>();
  /** Whether the node had no memory for any request of the last round. */
  isRefused = false;
  readonly #node: ProbedNode;
  readonly #shape: Shape;
  #nextRequest = 0;

  constructor(node: ProbedNode, load: Load) {
    this.#node = node;
    this.load = load;
    this.#shape = new Shape(load.size);
  }

  async setUp(): Promise<void> {
    await sendLines(this.#node, this.load.workload.setUp?.(this.#shape) ?? []);
  }

  get firstRoundRequests(): number {
    const { workload, size } = this.load;
    return FIRST_ROUND_REQUESTS[workload.isSlow ? 'slow' : size];
  }

  async send(length: number): Promise<void> {
    const { name, workload, hasSession } = this.load;
    const numbers = Array.from({ length }, () => this.#nextRequest++);
    await sendLines(
      this.#node,
      numbers.flatMap(n => workload.before?.(n, this.#shape) ?? []),
    );
    const requests = numbers.map(n => workload.request(n, this.#shape));
    const results = isOpName(name)
      ? await sendLines(
          this.#node,
          (hasSession ? await this.#inSessions(requests) : requests).map(request => ({
            op: name,
            ...request,
          })),
        )
      : await sendCalls(this.#node, name, requests);
    for (const result of results) this.results.add(result);
    this.isRefused = results.every(isRefusal);
  }

  /** Returns no requests if the node has no memory for another session. */
  async #inSessions(requests: readonly object[]): Promise<object[]> {
    const perSession = RESULTS_PER_SESSION[this.load.size];
    const client = await this.#node.connectLines();
    const numbered: object[] = [];
    for (let start = 0; start < requests.length; start += perSession) {
      const { session } = await client.request({ op: 'session', timeout: TIMEOUT_MS }, TIMEOUT_MS);
      if (session === undefined) break;
      const own = requests.slice(start, start + perSession);
      numbered.push(...own.map((request, index) => ({ ...request, session, seq: index + 1 })));
    }
    return numbered;
  }
}

function isOpName(name: Load['name']): name is OpName {
  return Object.hasOwn(OPS, name);
}

export async function sendOnce(node: ProbedNode, load: Load): Promise<ReadonlySet<Result>> {
  const repeater = new Repeater(node, load);
  await repeater.setUp();
  await repeater.send(1);
  return repeater.results;
}

/** Repeats these loads until the node refuses them or its real heap stops growing. Returns the results of each. */
export async function repeatWhileGrowing(
  node: ProbedNode,
  loads: readonly Load[],
  order: 'together' | 'in turn',
): Promise<Map<Load, ReadonlySet<Result>>> {
  const repeaters = loads.map(load => new Repeater(node, load));
  for (const repeater of repeaters) await repeater.setUp();
  let bytes = await node.liveBytes();
  for (
    let factor = 1, active = repeaters;
    active.length > 0;
    factor = Math.min(2 * factor, MAX_ROUND_FACTOR)
  ) {
    const sendRound = (repeater: Repeater) => repeater.send(factor * repeater.firstRoundRequests);
    if (order === 'together') await Promise.all(active.map(sendRound));
    else for (const repeater of active) await sendRound(repeater);
    const previousBytes = bytes;
    bytes = await node.liveBytes();
    // Each load also adds compiled code and history for a while.
    const hasGrown = bytes > previousBytes + MIN_GROWTH_BYTES * active.length;
    // The smallest items show only in the longest round.
    const mayGrow = ({ load }: Repeater) =>
      hasGrown || (load.retains !== 'nothing' && factor < MAX_ROUND_FACTOR);
    active = active.filter(repeater => !repeater.isRefused && mayGrow(repeater));
  }
  return new Map(repeaters.map(({ load, results }) => [load, results]));
}
