import type { RunningNode } from '../../server/node/options.ts';
import { LineClient } from '../../tools/shared/line-client.ts';
import { conditions } from './conformance/conditions.ts';
import { counters } from './conformance/counters.ts';
import { keys } from './conformance/keys.ts';
import { leases } from './conformance/leases.ts';
import { limits } from './conformance/limits.ts';
import { lines } from './conformance/lines.ts';
import { lists } from './conformance/lists.ts';
import { nodeInfo } from './conformance/node-info.ts';
import { ranges } from './conformance/ranges.ts';
import { sessions } from './conformance/sessions.ts';
import { snapshots } from './conformance/snapshots.ts';
import type { Exceptions, Subject } from './conformance/subject.ts';
import { strings } from './conformance/text.ts';
import { transactions } from './conformance/transactions.ts';
import { watches } from './conformance/watches.ts';
import { simulated } from './simulated.ts';

/** A node to test against the protocol's specification. `start` resolves when the node accepts writes. */
export interface ConformanceTarget {
  readonly name: string;
  readonly stage: number;
  readonly start: () => Promise<Pick<RunningNode, 'address' | 'close'>>;
  readonly exceptions?: Exceptions;
  /** Uses real time and sockets, instead of a simulation. */
  readonly isReal?: boolean;
}

/** Gives each suite its own prefix of keys, since suites may share a cluster. */
let prefixCount = 0;

/**
 * Tests everything that the line protocol promises about the operations of a stage, over TCP at one node. The tests do
 * not expect fixed revisions, so they can also run against a node in use.
 */
export function conformance({ name, stage, start, exceptions = {}, isReal }: ConformanceTarget): void {
  const declare = (): void => {
    let node: Pick<RunningNode, 'address' | 'close'>;
    const clients: LineClient[] = [];
    const subject: Subject = {
      exceptions,
      isOnSimulatedTime: !isReal,
      address: () => node.address,
      connect: async options => {
        const client = await LineClient.connect(node.address, options);
        clients.push(client);
        return client;
      },
      uniquePrefix: () => {
        prefixCount += 1;
        return `/room-${prefixCount}/`;
      },
    };

    before(async () => {
      node = await start();
    });
    afterEach(async () => {
      await Promise.all(clients.splice(0).map(client => client.close()));
    });
    after(() => node.close());

    nodeInfo(subject);
    keys(subject);
    conditions(subject);
    lists(subject);
    strings(subject);
    lines(subject);
    limits(subject);
    if (stage >= 4) {
      transactions(subject);
      ranges(subject);
      counters(subject, stage);
      watches(subject);
    }
    if (stage >= 6) {
      leases(subject);
      sessions(subject);
    }
    if (stage >= 7) snapshots(subject);
  };
  describe(`${name} follows the protocol`, isReal ? declare : simulated(declare));
}
