import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { joinCluster } from '../../../cli/commands/nodes/join.ts';
import { type Client, type ClientError, connect } from '../../../client/client.ts';
import { AddressList } from '../../../client/connection/addresses.ts';
import { ClusterIdentity } from '../../../client/connection/cluster-identity.ts';
import {
  ClusterSurvey,
  type Sighting,
  SURVEY_TIMEOUT_MS,
} from '../../../client/connection/cluster-survey.ts';
import { Connector, type ConnectorListener } from '../../../client/connection/connector.ts';
import { LineLink } from '../../../client/connection/line-link.ts';
import type { Dial } from '../../../client/connection/link.ts';
import { ConnectionMonitor } from '../../../client/connection/monitor.ts';
import { Outbox } from '../../../client/connection/outbox.ts';
import { Security } from '../../../server/net/security.ts';
import { parseAddress } from '../../../src/wire/address.ts';
import { freeAddress } from '../../../tools/shared/free-ports.ts';
import { eventually } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { runInProcess } from '../../shared/program.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { advance, simulated, simulation } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import type { TestNodeOptions } from '../../shared/test-node.ts';
import { collectProcessWarnings } from '../../shared/warnings.ts';
import { closeAfterEach } from '../closing.ts';

/** Starts the clusters `a` and `b` with one node each. The key `/name` has the name of its cluster. */
async function startTwoClusters(cluster: TestCluster, options: TestNodeOptions = {}): Promise<void> {
  for (const id of ['a', 'b']) {
    await cluster.start(id, options);
    await cluster.initialise(id);
    await cluster.set(id, '/name', id);
  }
}

async function expectMismatchUntilOneIsLeft(cluster: TestCluster, client: Client): Promise<void> {
  for (const request of [() => client.get('/name'), () => client.set('/name', 'x'), () => client.status()]) {
    const error = await failureOf<ClientError>(request());
    expect(error).to.include({ code: 'CLUSTER_MISMATCH', definite: true });
    expect(error.message).to.include(cluster.address('a')).and.to.include(cluster.address('b'));
  }
  await cluster.stop('b');
  expect((await client.get('/name')).value).to.equal('a');
  await client.set('/name', 'x');
}

long.describe('a gRPC client whose addresses lead to two clusters', () => {
  const closeLater = closeAfterEach();
  const cluster = TestCluster.forEachTest();
  const connectTo = (...ids: string[]): Client =>
    closeLater(
      connect(
        ids.map(id => `grpc://${cluster.address(id)}`),
        { shuffle: false, timeout: 60_000 },
      ),
    );

  it('reads and writes fail until only one cluster is left', async () => {
    await startTwoClusters(cluster, { transport: 'grpc' });
    // A process loads the gRPC library at its first connection. Do that before the cluster check.
    await connectTo('b').ping();
    await expectMismatchUntilOneIsLeft(cluster, connectTo('a', 'b'));
  });
});

describe(
  'a client whose addresses lead to two clusters',
  simulated(() => {
    const cluster = TestCluster.forEachTest();
    const warnings = collectProcessWarnings(/two clusters/);
    const addresses = (ids: readonly string[]): string[] => ids.map(id => cluster.address(id));

    beforeEach(() => {
      warnings.length = 0;
      return startTwoClusters(cluster);
    });

    it('reads and writes fail until only one cluster is left', () =>
      expectMismatchUntilOneIsLeft(cluster, cluster.client()));

    it('the survey of other addresses finds a cluster even if the event loop stalls', async () => {
      const host = simulation().createHost('stalling');
      const dial: Dial = (address, owner) => new LineLink(host, address, owner);
      const { ask } = new Connector({} as ConnectorListener, {
        platform: host,
        addresses: new AddressList([parseAddress(cluster.address('a'))]),
        dial,
        cluster: new ClusterIdentity(),
        outbox: new Outbox(),
        monitor: new ConnectionMonitor(host.clock),
      });
      let sightings: readonly Sighting[] | undefined;
      new ClusterSurvey(host.clock, [parseAddress(cluster.address('b'))], ask, SURVEY_TIMEOUT_MS, found => {
        sightings = found;
      });
      // Block the event loop for the whole timeout of the survey, again and again.
      while (sightings === undefined) {
        host.pause();
        await advance(SURVEY_TIMEOUT_MS);
        host.resume();
        await advance(0);
      }
      expect(sightings.map(({ address }) => address)).to.deep.equal(addresses(['b']));
    });

    long.it('commands fail and name both clusters', async () => {
      const file = join(cluster.temporaryDirectory, 'backup');
      const commands = [
        [['status'], 1],
        [['get', '/name'], 2],
        [['set', '/name', 'x'], 2],
        [['watch', '/'], 2],
        [['backup', file], 2],
      ] as const;
      for (const [args, exitCode] of commands) {
        const { status, out, err } = await runInProcess([
          ...args,
          '--address',
          addresses(['a', 'b']).join(','),
        ]);
        expect([status, out], args[0]).to.deep.equal([exitCode, '']);
        expect(err).to.include('the addresses lead to two clusters');
      }
      expect(existsSync(file)).to.equal(false);
    });

    slow.it('a joining node rejects seed addresses that belong to two clusters', async () => {
      const secretFile = join(cluster.temporaryDirectory, 'secret');
      writeFileSync(secretFile, 'a secret that is long enough');
      const security = new Security('c', { secretFile, isInsecure: true });
      const self = { id: 'c', address: await freeAddress() };
      const options = { self, seeds: addresses(['a', 'b']), wantsVote: true, log: () => {} };
      for (const credentials of [{}, { security }]) {
        const joining = joinCluster({ ...options, ...credentials, signal: new AbortController().signal });
        expect((await failureOf<Error>(joining)).message).to.include('the addresses lead to two clusters');
      }
    });

    long.it(
      'a client keeps its cluster and its lock when failover reaches a node of another cluster',
      async () => {
        for (const id of ['n1', 'n2', 'n3']) await cluster.start(id);
        await cluster.initialise('n1', 'n2', 'n3');
        await cluster.stop('b');
        const client = cluster.client(['n1', 'b', 'n2', 'n3']);
        await cluster.request('n1', { op: 'transfer-leader', to: 'n2' });
        await client.set('/name', 'n');
        const lock = await client.lock('job', { ttl: 60 });
        await cluster.start('b');
        await cluster.leader('b');
        await cluster.stop('n1');
        expect((await client.get('/name')).value).to.equal('n');
        expect(lock.isHeld).to.equal(true);
        await eventually('the client warns', () =>
          warnings.some(message => message.includes('two clusters')),
        );
        await lock.release();
      },
    );

    long.it('a leaderless node from another cluster causes a warning instead of an error', async () => {
      for (const id of ['n1', 'n2']) await cluster.start(id);
      await cluster.initialise('n1', 'n2');
      await cluster.stop('n2');
      await eventually('n1 has no leader', async () => (await cluster.status('n1')).leader === null);
      const client = cluster.client(['a', 'n1']);
      expect((await client.get('/name')).value).to.equal('a');
      await eventually('the client warns', () => warnings.some(message => message.includes('no leader')));
    });
  }),
);
