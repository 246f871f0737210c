import { expect } from 'chai';
import { parseAddress } from '../../../src/wire/address.ts';
import type { LineClient } from '../../../tools/shared/line-client.ts';
import { FaultyCluster } from '../../shared/faulty-cluster.ts';
import { slow } from '../../shared/long.ts';
import { advance, now, simulated, simulation } from '../../shared/simulated.ts';
import { withThresholds } from '../../shared/thresholds.ts';

const TIMEOUT_MS = 60_000;
const PROMISED_MS = 5_000;

const set = (id: number) => ({ id, op: 'set', key: `/${id}`, value: '', timeout: TIMEOUT_MS });

describe(
  'a forwarded write, when only the connection from the leader breaks',
  simulated(() => {
    withThresholds({ forwardWindowBytes: 1 });
    const nodes = FaultyCluster.forEachTest();
    const { cluster } = nodes;
    /** A connection to n2, a follower of n1. */
    let client: LineClient;

    beforeEach(async () => {
      await nodes.bootstrap();
      await advance(500);
      client = await cluster.connect(cluster.address('n2'));
    });
    afterEach(() => client.close());

    /** Resets the connections that n1 has dialled to n2, with whatever they still carry. */
    function breakConnection(): void {
      const { network } = simulation();
      const { port } = parseAddress(cluster.address('n2'));
      for (const socket of network.socketsOf('n2', 'n1')) if (socket.localPort === port) socket.reset();
      network.heal();
    }

    slow.it('fails soon if its reply was lost, and frees the window for the next one', async () => {
      simulation().network.cut('n1', 'n2');
      client.send(set(1), set(2));
      await advance(30);
      breakConnection();
      const brokenAt = now();
      const [lost, next] = await client.readReplies(2);
      expect(lost?.error).to.include({ code: 'LEADER_LOST', definite: false });
      expect(next).to.include({ id: 2, ok: true });
      expect(now() - brokenAt).to.be.below(PROMISED_MS);
    });

    slow.it('succeeds if its reply takes the new connection', async () => {
      for (const id of cluster.ids) nodes.disk(id).syncLatencyUs = 200_000;
      client.send(set(1));
      await advance(10);
      breakConnection();
      expect(await client.readReply()).to.include({ id: 1, ok: true });
    });
  }),
);
