import type { Rng } from '../core/rng.ts';
import type { NetworkPath } from '../network/network-path.ts';
import type { SimNode } from './sim-node.ts';
import type { World } from './world.ts';

interface Victim {
  readonly world: World;
  readonly node: SimNode;
  readonly rng: Rng;
  readonly incoming: readonly NetworkPath[];
  readonly outgoing: readonly NetworkPath[];
  /** Repeats an action for as long as the fault lasts. */
  readonly every: (intervalMs: number, action: () => void) => void;
}

type Faults = Readonly<Record<string, (victim: Victim) => void>>;

function cut(paths: readonly NetworkPath[]): void {
  for (const path of paths) path.cut(false);
}

function stall({ disk }: SimNode): void {
  disk.stalls = () => true;
}

const PROCESS_FAULTS: Faults = {
  down: ({ world, node }) => world.losePower(node),
  'crash loop': ({ world, node, rng, every }) =>
    every(rng.between(300, 3_000), () => {
      world.kill(node);
      world.start(node);
    }),
  stuttering: ({ world, node, rng, every }) =>
    every(rng.between(1_300, 3_000), () => world.pause(node, 1_200)),
};

const DISK_FAULTS: Faults = {
  'hung disk': ({ node }) => stall(node),
  // Unlike a long fsync, this ends with the repair.
  'slow disk': ({ node, rng, every }) => {
    stall(node);
    every(rng.between(1_000, 6_000), () => {
      node.disk.unstall();
      stall(node);
    });
  },
  'full disk': ({ node }) => {
    node.disk.freeBytes = 0;
  },
};

const NETWORK_FAULTS: Faults = {
  deaf: ({ incoming }) => cut(incoming),
  mute: ({ outgoing }) => cut(outgoing),
  'partly cut': ({ incoming, outgoing, rng }) =>
    cut([...incoming, ...outgoing].filter(() => rng.chance(0.3))),
  'one path cut': ({ incoming, outgoing, rng }) => cut([rng.pick([...incoming, ...outgoing])]),
  flapping: ({ incoming, outgoing, rng, every }) =>
    every(rng.between(200, 2_000), () => {
      for (const path of [...incoming, ...outgoing]) {
        if (path.isCut) path.heal();
        else path.cut(true);
      }
    }),
};

/** A node with a bad disk still responds, so the others count on it. That makes disks the hard case. */
const FAULT_SHARES: readonly [Faults, number][] = [
  [PROCESS_FAULTS, 0.25],
  [DISK_FAULTS, 0.65],
  [NETWORK_FAULTS, 0.45],
];

/** Gives a node at most one fault of each kind, in addition to those that it has. Nothing here repairs them. */
export function injectLastingFaults(world: World, node: SimNode, rng: Rng, every: Victim['every']): void {
  const others = world.members.filter(other => other !== node);
  const incoming = others.map(other => world.path(other.id, node.id));
  const outgoing = others.map(other => world.path(node.id, other.id));
  for (const [faults, share] of FAULT_SHARES) {
    if (!rng.chance(share)) continue;
    const [name, inject] = rng.pick(Object.entries(faults));
    world.report(`lasting fault: ${name} at ${node.id}`);
    inject({ world, node, rng, incoming, outgoing, every });
  }
}
