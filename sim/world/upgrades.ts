import { MAX_FEATURE_LEVEL } from '../../server/state/command-levels.ts';
import type { Request } from '../../src/wire/ops.ts';
import type { Rng } from '../core/rng.ts';
import { CURRENT_BUILD } from './builds.ts';
import { MS } from './event-loop.ts';
import { nextBuild } from './next-build.ts';
import type { SimNode } from './sim-node.ts';
import type { World } from './world.ts';

/**
 * Runs two versions of the program in one cluster. Each start of a node uses one of them at random, if the data directory
 * allows it. For one of the keys, clients use the new operation.
 */
export class RollingUpgrades {
  readonly #world: World;
  readonly #rng: Rng;
  #isFinishing = false;

  constructor(world: World, rng: Rng) {
    this.#world = world;
    this.#rng = rng;
    const { onOutdated } = world;
    world.beforeStart = node => {
      node.build = this.#isFinishing || rng.chance(0.6) ? nextBuild() : CURRENT_BUILD;
    };
    world.onOutdated = (node, error) => {
      // A node that was downgraded before it learnt of the new feature level finds that level in the log or in a
      // snapshot.
      const command = error.command as { readonly op: string } | undefined;
      const isInSnapshot = command === undefined && world.ledger.model.level > MAX_FEATURE_LEVEL;
      if (isInSnapshot || command?.op === 'upgrade') this.#upgrade(node);
      else onOutdated(node, error);
    };
    world.rewriteRequest = useNewOperation;
  }

  finishUpgrade(): void {
    this.#isFinishing = true;
    for (const node of this.#world.nodes) if (node.build === CURRENT_BUILD) this.#upgrade(node);
  }

  #upgrade(node: SimNode): void {
    this.#world.kill(node);
    this.#world.timeline.after(this.#rng.exponential(200 * MS), () => this.#world.start(node));
  }
}

/** Rewrites a `set` of `/a` to the next version's `put`. Session writes are left alone, because they may be retries. */
function useNewOperation(request: Request): Request {
  const isNew = request.op === 'set' && request.key === '/a' && request.session === undefined;
  return isNew ? ({ ...request, op: 'put' } as unknown as Request) : request;
}
