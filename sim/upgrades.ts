import { LEVEL } from '../src/state/command-levels.ts';
import type { Request } from '../src/wire/ops.ts';
import type { Dice } from './core/dice.ts';
import { MS } from './event-loop.ts';
import { nextVersion, THIS_VERSION } from './programs.ts';
import type { SimNode } from './sim-node.ts';
import type { World } from './world.ts';

/**
 * Runs two versions of the program in one cluster. Each start of a node uses one of them at random, if the data directory
 * allows it. For one of the keys, clients use the new operation.
 */
export class Upgrades {
  readonly #world: World;
  readonly #dice: Dice;
  #isOver = false;

  constructor(world: World, dice: Dice) {
    this.#world = world;
    this.#dice = dice;
    const { onOutdated } = world;
    world.beforeStart = node => {
      node.program = this.#isOver || dice.chance(0.6) ? nextVersion() : THIS_VERSION;
    };
    world.onOutdated = (node, error) => {
      // A node that was rolled back before it learnt of the new level meets it in the log, or in a snapshot.
      const isInSnapshot = error.message.includes('a snapshot') && world.ledger.model.level > LEVEL;
      if (isInSnapshot || error.message.includes('step to level')) this.#upgrade(node);
      else onOutdated(node, error);
    };
    world.asSent = asSent;
  }

  /** Upgrades all nodes to the next version. */
  end(): void {
    this.#isOver = true;
    for (const node of this.#world.nodes) if (node.program === THIS_VERSION) this.#upgrade(node);
  }

  #upgrade(node: SimNode): void {
    const world = this.#world;
    world.kill(node);
    world.timeline.after(this.#dice.around(200 * MS), () => {
      world.start(node);
    });
  }
}

/** Uses the new operation for a change. A change in a session is not altered, because it may be a repeated one. */
function asSent(request: Request): Request {
  const isNew = request.op === 'set' && request.key === '/a' && request.session === undefined;
  return isNew ? ({ ...request, op: 'put' } as unknown as Request) : request;
}
