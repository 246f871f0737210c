import { expect } from 'chai';
import { LineClient } from '../../../../tools/shared/line-client.ts';
import { slow } from '../../../shared/long.ts';
import { advance, simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

describe(
  'a watch on a half-closed connection',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 3 });

    for (const hasIds of [false, true])
      slow.it(
        `the first watch of a node gets its past events before a later progress reply and the end of a half-closed connection, ${hasIds ? 'with' : 'without'} ids`,
        async () => {
          for (const value of ['a', 'b']) await cluster.set('n1', '/app/flag', value);
          await advance(5_000);
          const connection = await LineClient.connect(cluster.address('n3'), { halfOpen: true });
          const requests = [{ op: 'watch', prefix: '/app/', from: 1 }, { op: 'progress' }];
          connection.send(...requests.map((request, id) => (hasIds ? { ...request, id } : request)));
          connection.end();
          const lines = (await connection.readUntilClosed()).map(line => JSON.parse(line));
          expect(
            lines.map(({ ok, watch, events }) => (ok ? (watch ? 'watch' : 'progress') : events[0].value)),
          ).to.deep.equal(['watch', 'a', 'b', 'progress']);
        },
      );

    slow.it(
      'a half-closed connection gets a replay that takes many time slices, and is then closed',
      async () => {
        const client = cluster.client();
        await Promise.all(
          Array.from({ length: 40 }, (_, index) => client.set(`/app/${index}`, 'x'.repeat(100_000))),
        );
        await advance(5_000);
        const connection = await LineClient.connect(cluster.address('n3'), { halfOpen: true });
        connection.send({ op: 'watch', prefix: '/app/', from: 1 });
        connection.end();
        const lines = (await connection.readUntilClosed()).map(line => JSON.parse(line));
        expect(lines.flatMap(({ events = [] }) => events)).to.have.length(40);
        expect(await cluster.status('n3')).to.include({ watches: 0 });
      },
    );
  }),
);
