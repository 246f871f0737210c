/*
 * The mechanism "silent leader" in docs/design/health.md: a request at a follower that is safe to repeat waits for one election, and
 * for nothing else. That is promised for default settings and fast machines, so the check has a short-lived cluster of its
 * own. The usual checks of a `World` notice a write that is applied twice or out of order.
 */
import { MAX_FEATURE_LEVEL } from '../../server/state/command-levels.ts';
import { THRESHOLDS } from '../../src/tuning/thresholds.ts';
import type { Request } from '../../src/wire/ops.ts';
import type { Outcome } from '../../src/wire/reply.ts';
import type { SessionStamp } from '../clients/ordered-client.ts';
import { MS } from '../world/event-loop.ts';
import type { SimNode } from '../world/sim-node.ts';
import { World } from '../world/world.ts';
import { markCondition } from './ledger.ts';
import { Violation } from './violation.ts';

export const ONE_ELECTION = 'a silent leader costs a request at a follower one election';
/** From the new leader's first commit. */
const MAX_DELAY_MS = 250;
/** For the steps that other checks time, such as an election. */
const STEP_TIMEOUT_MS = 10_000;
/** Long enough for the writes that are not repeated to fail, and for those behind them to follow. */
const DRAIN_MS = 1_500;
const MEAN_PAUSE_MS = 40;
const LARGE_VALUE_CHARS = 500_000;
/** Gives this cluster a random stream of its own. */
const STREAM_OFFSET = 2 ** 44;

/** Call this with the default thresholds. */
export function checkSilentLeader(seed: number, trace?: (line: string) => void): Violation | undefined {
  trace?.('a new cluster, whose leader will fall silent');
  const world = new World({ seed: seed + STREAM_OFFSET, size: seed % 3 === 0 ? 5 : 3, trace });
  const waitFor = (what: string, condition: () => boolean): boolean => {
    if (!world.runUntil(condition, STEP_TIMEOUT_MS))
      world.fail(new Violation(ONE_ELECTION, `timed out until ${what}, ${world.description}`));
    return world.violation === undefined;
  };
  for (const node of world.nodes) world.start(node);
  const hasLatestLevel = ({ replica }: SimNode) => replica?.store.level === MAX_FEATURE_LEVEL;
  if (!waitFor('the cluster is ready', () => world.nodes.every(hasLatestLevel))) return world.violation;

  const leader = world.leader as SimNode;
  const followers = world.nodes.filter(node => node !== leader);
  const clients = followers.map(node => new FollowerClient(world, node));
  if (!waitFor('each client has a session', () => clients.every(({ isReady }) => isReady)))
    return world.violation;
  for (const client of clients) client.start();
  world.run(world.rng.between(50, 250));

  const termCount = world.ledger.terms.size;
  silence(world, leader, followers);
  if (world.rng.chance(0.15)) world.rng.pick(clients).fillWindow();
  if (!waitFor('a new leader commits', () => world.ledger.terms.size > termCount)) return world.violation;
  for (const client of clients) client.stop();
  world.run(MAX_DELAY_MS);
  const late = clients.flatMap(({ unanswered }) => [...unanswered].map(({ name }) => name));
  if (late.length > 0)
    world.fail(
      new Violation(ONE_ELECTION, `no reply ${MAX_DELAY_MS} ms after the commit: ${late.join(', ')}`),
    );
  world.run(DRAIN_MS);
  world.runFinalChecks();
  return world.violation;
}

/** Often one follower loses the leader first, so that some of its writes are committed and never answered. */
function silence(world: World, leader: SimNode, followers: readonly SimNode[]): void {
  const { rng } = world;
  if (rng.chance(0.7)) {
    world.path(leader.id, rng.pick(followers).id).cut(true);
    world.run(rng.between(1, 150));
  }
  const fault = rng.pick(['power loss', 'pause', 'partition']);
  if (fault === 'power loss') world.losePower(leader);
  else if (fault === 'pause') world.pause(leader, rng.between(1_200, 2_500));
  else {
    world.report(`${leader.id} is cut off`);
    for (const { id } of followers)
      for (const path of [world.path(leader.id, id), world.path(id, leader.id)]) path.cut(true);
  }
}

/** Sends every kind of write to one follower, and never retries. */
class FollowerClient {
  /** The requests that the promise covers, and that have no reply yet. */
  readonly unanswered = new Set<{ readonly name: string }>();
  readonly #world: World;
  readonly #node: SimNode;
  #session = 0;
  #lease = 0;
  #count = 0;
  #isStopped = false;

  constructor(world: World, node: SimNode) {
    this.#world = world;
    this.#node = node;
    world.request(node, { op: 'session' }, outcome => {
      if (outcome.ok) this.#session = Number(outcome.session);
    });
    world.request(node, { op: 'grant', ttl: 60 }, outcome => {
      if (outcome.ok) this.#lease = Number(outcome.lease);
    });
  }

  get isReady(): boolean {
    return this.#session > 0 && this.#lease > 0;
  }

  start(): void {
    const { rng, timeline } = this.#world;
    const [inSession, mixed] = [this.#world.connect(this.#node), this.#world.connect(this.#node)];
    const actions = [
      () => this.#sendRepeatable({ op: 'session' }),
      () => this.#sendRepeatable({ op: 'renew', lease: this.#lease }),
      () => this.#sendRepeatable({ op: 'set', key: '/single', value: '', ...this.#nextStamp() }),
      () => this.#sendWithoutSession(''),
      () => inSession.set('/in-session', '', this.#expectReply('a pipelined set'), this.#nextStamp()),
      // These may wait behind a write without a session, so they are not timed.
      () => mixed.set('/mixed', '', undefined, rng.chance(0.7) ? this.#nextStamp() : undefined),
    ];
    const act = (): void => {
      if (this.#isStopped) return;
      for (let left = rng.between(1, 4); left > 0; left -= 1) rng.pick(actions)();
      timeline.after(rng.exponential(MEAN_PAUSE_MS * MS), act);
    };
    act();
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** With writes that are not repeated, and so stay at the old leader. */
  fillWindow(): void {
    for (let chars = 0; chars < THRESHOLDS.forwardWindowBytes; chars += LARGE_VALUE_CHARS)
      this.#sendWithoutSession('x'.repeat(LARGE_VALUE_CHARS));
  }

  #sendRepeatable(request: Request): void {
    this.#world.request(this.#node, request, this.#expectReply(request.op));
  }

  #sendWithoutSession(value: string): void {
    this.#count += 1;
    const mark = markCondition(`${this.#node.id}.${this.#count}`);
    this.#world.request(this.#node, { op: 'set', key: '/single', value, if: [mark] });
  }

  #nextStamp(): SessionStamp {
    this.#count += 1;
    return { session: this.#session, seq: this.#count };
  }

  #expectReply(what: string): (outcome: Outcome) => void {
    const request = { name: `${what} at ${this.#node.id}` };
    this.unanswered.add(request);
    return () => void this.unanswered.delete(request);
  }
}
