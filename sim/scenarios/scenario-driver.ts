import type { NodeMessage } from '../../server/peers/codec.ts';
import { MAX_FEATURE_LEVEL } from '../../server/state/command-levels.ts';
import type { KeyOp } from '../../src/wire/key-ops.ts';
import type { KeyWrite, Request } from '../../src/wire/ops.ts';
import type { Outcome } from '../../src/wire/reply.ts';
import { markCondition } from '../checks/ledger.ts';
import { Violation } from '../checks/violation.ts';
import type { OrderedConnection } from '../clients/ordered-client.ts';
import type { SimWatcher } from '../clients/sim-watcher.ts';
import { HEALTHY_NETWORK } from '../network/network-path.ts';
import { MS } from '../world/event-loop.ts';
import type { SimNode } from '../world/sim-node.ts';
import { type MessageFilter, World, type WorldOptions } from '../world/world.ts';

export type ScenarioDriverOptions = Pick<
  WorldOptions,
  'size' | 'segmentBytes' | 'limits' | 'timing' | 'trace'
>;

/** A scripted fault schedule, for a case that random faults reach too rarely. */
export interface Scenario extends Omit<ScenarioDriverOptions, 'trace'> {
  /** The rule that the scenario proves, as a sentence. */
  readonly name: string;
  readonly play: (driver: ScenarioDriver) => void;
  /** Skips the final recovery, in which all faults are repaired and the cluster must converge. */
  readonly isUnrecoverable?: boolean;
}

type ScenarioOptions = Partial<Omit<Scenario, 'name' | 'play'>>;

/** Returns a function that declares a scenario, as mocha's `it` declares a test. The default is three nodes. */
export function scenarioDeclarer(scenarios: Scenario[], defaults: ScenarioOptions = {}) {
  return (name: string, ...rest: [Scenario['play']] | [ScenarioOptions, Scenario['play']]): void => {
    const [options, play] = rest.length === 1 ? [{}, ...rest] : rest;
    scenarios.push({ size: 3, ...defaults, ...options, name, play });
  };
}

/** A request of a scenario, and its reply once there is one. */
export interface RequestHandle {
  outcome: Outcome | undefined;
}

export interface HeldMessages {
  readonly count: () => number;
  readonly some: (test: (message: NodeMessage) => boolean) => boolean;
  /** Delivers the held messages, and stops holding new ones. */
  readonly release: () => void;
  /** Delivers the first `maxCount` held messages (default: all). They stay held, so they can be delivered again. */
  readonly deliverCopies: (maxCount?: number) => void;
}

/** Thrown to end a scenario after a violation. */
class ScenarioAborted extends Error {}

/** Runs a scenario. No faults occur other than the scripted ones. */
export class ScenarioDriver {
  readonly world: World;
  #markCount = 0;
  #filters: MessageFilter[] = [];

  constructor(options: ScenarioDriverOptions) {
    // A scenario chooses each leader, so the followers must not elect one as soon as it kills the last.
    this.world = new World({ segmentBytes: 200_000, ...options, seed: 1, hidesRefusals: true });
    this.world.filter = (from, to, message) => this.#filters.every(passes => passes(from, to, message));
  }

  get nodes(): readonly SimNode[] {
    return this.world.nodes;
  }

  node(number: number): SimNode {
    return this.world.node(`n${number}`);
  }

  start(): void {
    for (const node of this.nodes) this.world.start(node);
  }

  /** Starts all nodes, and makes the first one the leader. */
  startWithLeader(): readonly [SimNode, SimNode, SimNode] {
    this.start();
    this.establishLeader(this.node(1));
    return [...this.nodes] as [SimNode, SimNode, SimNode];
  }

  restart(node: SimNode): void {
    this.world.kill(node);
    this.world.start(node);
  }

  /** Adds a machine as a learner, and waits until it has caught up. */
  joinLearner(leader: SimNode): SimNode {
    const node = this.world.machines.join();
    this.world.start(node);
    this.addLearner(leader, node);
    return node;
  }

  /** Makes a node a learner, and waits until it has caught up. */
  addLearner(leader: SimNode, { id, address }: SimNode): void {
    this.requestOk(leader, { op: 'add-learner', node: { id, address } }, `adding ${id} as a learner`);
    this.waitForConvergence();
  }

  /** Requests a new voter set with `force`, so that the request is accepted even if voters are unreachable. */
  changeVoters(leader: SimNode, voters: readonly SimNode[]): RequestHandle {
    const members = voters.map(({ id }) => id);
    return this.request(leader, { op: 'change-membership', members, force: true });
  }

  /** Starts a watcher on a prefix. It connects to one of `candidateNodes`. */
  watch(prefix: string, candidateNodes: () => readonly SimNode[]): SimWatcher {
    const watcher = this.world.addWatcher('w', prefix);
    watcher.restrictTo(candidateNodes);
    return watcher;
  }

  elapse(durationMs: number): void {
    if (!this.world.run(durationMs)) throw new ScenarioAborted();
  }

  /** Waits until a condition holds. It is a violation if that takes too long. */
  waitUntil(condition: () => boolean, description: string, durationMs = 10_000): void {
    if (this.world.runUntil(condition, durationMs)) return;
    this.expect(false, `${description} (waited ${durationMs} ms)`);
  }

  expect(condition: boolean, description: string): void {
    if (!condition) this.world.fail(new Violation('the scenario', description));
    if (this.world.violation !== undefined) throw new ScenarioAborted();
  }

  dropMessages(isLost: MessageFilter): void {
    this.#filters.push((from, to, message) => !isLost(from, to, message));
  }

  holdMessages(isHeld: MessageFilter): HeldMessages {
    const heldMessages: { readonly from: string; readonly to: string; readonly message: NodeMessage }[] = [];
    const filter: MessageFilter = (from, to, message) => {
      if (!isHeld(from, to, message)) return true;
      heldMessages.push({ from, to, message });
      return false;
    };
    this.#filters.push(filter);
    const deliver = (messages: typeof heldMessages) => {
      for (const { from, to, message } of messages) {
        const node = this.world.node(to);
        this.world.trace(() => `${to} gets a delayed message of ${from}: ${message.type}`);
        node.runIoCallback(() => node.onMessage(from, message));
      }
    };
    return {
      count: () => heldMessages.length,
      some: test => heldMessages.some(({ message }) => test(message)),
      release: () => {
        this.#filters = this.#filters.filter(other => other !== filter);
        deliver(heldMessages.splice(0));
      },
      deliverCopies: (maxCount = heldMessages.length) => deliver(heldMessages.slice(0, maxCount)),
    };
  }

  clearFilters(): void {
    this.#filters = [];
  }

  /** Makes a node the leader by blocking the vote requests of the others. The old leader is isolated if necessary. */
  elect(node: SimNode): void {
    const filters = [...this.#filters];
    this.dropMessages((from, _to, message) => message.type === 'request-vote' && from !== node.id);
    const old = this.world.leader;
    if (old !== undefined && old !== node) this.dropMessages((from, to) => from === old.id || to === old.id);
    this.waitUntil(() => node.raft?.state.role === 'leader', `${node.id} is elected`, 20_000);
    this.#filters = filters;
  }

  /** Makes a node the leader, and waits until it has committed its no-op. */
  establishLeader(node: SimNode): void {
    this.elect(node);
    this.waitUntil(() => isEstablished(node), `${node.id} commits its no-op`);
  }

  write(node: SimNode, request: KeyWrite, login?: number): RequestHandle {
    return this.request(node, { ...request, if: [...(request.if ?? []), this.#nextMark()] }, login);
  }

  set(node: SimNode, key: string, value: string): RequestHandle {
    return this.write(node, { op: 'set', key, value });
  }

  transact(node: SimNode, steps: readonly KeyOp[]): RequestHandle {
    return this.request(node, { op: 'txn', if: [this.#nextMark()], then: steps });
  }

  #nextMark() {
    this.#markCount += 1;
    return markCondition(`s${this.#markCount}`);
  }

  openSession(node: SimNode, ttl: number): number {
    return this.#requestNewId(node, { op: 'session', ttl }, 'session');
  }

  grantLease(node: SimNode, ttl: number): number {
    return this.#requestNewId(node, { op: 'grant', ttl }, 'lease');
  }

  #requestNewId(node: SimNode, request: Request, description: string): number {
    const handle = this.request(node, request);
    this.expectOk(handle, `a ${description}`);
    return handle.outcome?.ok === true ? Number(handle.outcome[description]) : 0;
  }

  /** Without `login`, the request has all permissions. */
  request(node: SimNode, request: Request, login?: number): RequestHandle {
    const handle: RequestHandle = { outcome: undefined };
    const onReply = (outcome: Outcome) => {
      handle.outcome = outcome;
    };
    this.world.request(node, request, onReply, login);
    return handle;
  }

  /** Opens a connection for requests without ids, which are answered in order. */
  connect(node: SimNode): OrderedConnection {
    return this.world.connect(node);
  }

  sendInOrder(
    connection: OrderedConnection,
    request: { readonly key: string; readonly value: string } | Request,
  ): RequestHandle {
    const handle: RequestHandle = { outcome: undefined };
    const onReply = (outcome: Outcome) => {
      handle.outcome = outcome;
    };
    if ('op' in request) connection.send(request, onReply);
    else connection.set(request.key, request.value, onReply);
    return handle;
  }

  /** From now on, every message between two machines takes this many milliseconds. */
  setLatency(durationMs: number): void {
    const conditions = { ...HEALTHY_NETWORK, delayUs: durationMs * MS, isConstantDelay: true };
    for (const from of this.nodes)
      for (const to of this.nodes) if (from !== to) this.world.path(from.id, to.id).conditions = conditions;
  }

  /** Waits for the reply, which must be an error with this code. */
  expectRejected(handle: RequestHandle, code: string, description: string): void {
    this.waitUntil(() => handle.outcome !== undefined, `${description} is answered`);
    const { outcome } = handle;
    const isExpectedError = outcome?.ok === false && outcome.error.code === code;
    this.expect(isExpectedError, `${description} is rejected with ${code}, not ${JSON.stringify(outcome)}`);
  }

  expectOk(handle: RequestHandle, description: string): void {
    this.waitUntil(() => handle.outcome !== undefined, `${description} is answered`);
    const { outcome } = handle;
    this.expect(outcome?.ok === true, `${description} succeeds, not ${JSON.stringify(outcome)}`);
  }

  requestOk(node: SimNode, request: Request, description: string): void {
    this.expectOk(this.request(node, request), description);
  }

  cut(from: SimNode, to: SimNode): void {
    this.world.path(from.id, to.id).cut(false);
  }

  isolate(node: SimNode): void {
    for (const other of this.nodes) {
      if (other === node) continue;
      this.cut(node, other);
      this.cut(other, node);
    }
  }

  healNetwork(): void {
    this.clearFilters();
    for (const path of this.world.machines.paths) path.heal();
  }

  waitForLevel(node: SimNode, level = MAX_FEATURE_LEVEL): void {
    this.waitUntil(() => node.replica?.store.level === level, `${node.id} is at level ${level}`);
  }

  waitForConvergence(): void {
    this.waitUntil(() => this.world.isConverged, 'all members have applied the same entries', 20_000);
  }

  /** Repairs all faults, starts all nodes, and waits until they have equal states. */
  recover(): void {
    this.healNetwork();
    for (const node of this.nodes) {
      node.disk.unstall();
      node.process?.loop.resume();
      this.world.start(node);
    }
    this.waitForConvergence();
    this.world.runFinalChecks();
    this.expect(true, 'nothing was violated');
  }
}

/** Whether a node leads and has committed its no-op. */
export function isEstablished({ raft }: SimNode): boolean {
  if (raft?.state.role !== 'leader') return false;
  return raft.state.termStartIndex > 0 && raft.state.commitIndex >= raft.state.termStartIndex;
}

/** Runs a scenario to its end. Returns the violation, if there is one. */
export function runScenario(
  driver: ScenarioDriver,
  scenario: (driver: ScenarioDriver) => void,
): Violation | undefined {
  try {
    scenario(driver);
  } catch (error) {
    if (!(error instanceof ScenarioAborted)) throw error;
  }
  return driver.world.violation;
}
