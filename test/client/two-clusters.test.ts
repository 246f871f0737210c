import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { joinCluster } from '../../cli/cluster/join.ts';
import { type ClientError, connect } from '../../client/client.ts';
import { ClusterSurvey, type Sighting, SURVEY_TIMEOUT_MS } from '../../client/cluster-survey.ts';
import { LineLink } from '../../client/line-link.ts';
import type { Dial } from '../../client/link.ts';
import { currentPlatform } from '../../client/platform.ts';
import { Security } from '../../src/net/security.ts';
import { parseAddress } from '../../src/wire/address.ts';
import { freeAddress } from '../../tools/shared/free-ports.ts';
import { eventually } from '../shared/cluster.ts';
import { long } from '../shared/long.ts';
import { runInProcess } from '../shared/program.ts';
import { failureOf } from '../shared/scripted-server.ts';
import { TestCluster } from '../shared/test-cluster.ts';
import { collectProcessWarnings } from '../shared/warnings.ts';
import { closeAfterEach } from './recipes/closing.ts';

describe('a client whose addresses lead to two clusters', function () {
  this.timeout(60_000);
  const closeLater = closeAfterEach();
  let cluster: TestCluster;
  const warnings = collectProcessWarnings(/two clusters/);
  let directory: string;
  const start = (id: string): Promise<void> => cluster.start(id, { transport: 'grpc' });
  const addresses = (ids: readonly string[], scheme = ''): string[] =>
    ids.map(id => scheme + cluster.address(id));

  beforeEach(async () => {
    warnings.length = 0;
    directory = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    cluster = new TestCluster();
    for (const id of ['a', 'b']) {
      await start(id);
      await cluster.initialise(id);
      await cluster.set(id, '/name', id);
    }
  });
  afterEach(async () => {
    await cluster.close();
    rmSync(directory, { recursive: true });
  });

  for (const scheme of ['', 'grpc://']) {
    it(`reads and writes fail until only one cluster is left${scheme && ', over gRPC too'}`, async () => {
      // A process loads the gRPC library at its first connection. Do that before the cluster check.
      await closeLater(connect(addresses(['b'], scheme))).ping();
      const client = closeLater(connect(addresses(['a', 'b'], scheme), { shuffle: false }));
      for (const request of [
        () => client.get('/name'),
        () => client.set('/name', 'x'),
        () => client.status(),
      ]) {
        const error = await failureOf<ClientError>(request());
        expect(error).to.include({ code: 'CLUSTER_MISMATCH', definite: true });
        expect(error.message).to.include(cluster.address('a')).and.to.include(cluster.address('b'));
      }
      await cluster.stop('b');
      expect((await client.get('/name')).value).to.equal('a');
      await client.set('/name', 'x');
    });
  }

  long.it('the survey of other addresses finds a cluster even if the event loop stalls', async () => {
    // Block every event-loop iteration for the whole timeout of the survey.
    const stall = setInterval(
      () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, SURVEY_TIMEOUT_MS),
      1,
    );
    const dial: Dial = (address, owner) => new LineLink(currentPlatform(), address, owner);
    const sightings = await new Promise<readonly Sighting[]>(
      resolve =>
        new ClusterSurvey(
          currentPlatform().clock,
          [parseAddress(cluster.address('b'))],
          dial,
          SURVEY_TIMEOUT_MS,
          resolve,
        ),
    );
    clearInterval(stall);
    expect(sightings.map(({ address }) => address)).to.deep.equal(addresses(['b']));
  });

  long.it('commands fail and name both clusters', async () => {
    const file = join(directory, 'backup');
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

  long.it('a joining node rejects seed addresses that belong to two clusters', async () => {
    const secretFile = join(directory, 'secret');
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
      for (const id of ['n1', 'n2', 'n3']) await start(id);
      await cluster.initialise('n1', 'n2', 'n3');
      await cluster.stop('b');
      const client = closeLater(
        connect(addresses(['n1', 'b', 'n2', 'n3']), { shuffle: false, timeout: 30_000 }),
      );
      await cluster.request('n1', { op: 'transfer-leader', to: 'n2' });
      await client.set('/name', 'n');
      const lock = await client.lock('job', { ttl: 60 });
      await start('b');
      await cluster.leader('b');
      await cluster.stop('n1');
      expect((await client.get('/name')).value).to.equal('n');
      expect(lock.isHeld).to.equal(true);
      await eventually('the client warns', () => warnings.some(message => message.includes('two clusters')));
      await lock.release();
    },
  );

  long.it('a leaderless node from another cluster causes a warning instead of an error', async () => {
    for (const id of ['n1', 'n2']) await start(id);
    await cluster.initialise('n1', 'n2');
    await cluster.stop('n2');
    await eventually('n1 has no leader', async () => (await cluster.status('n1')).leader === null);
    const client = closeLater(connect(addresses(['a', 'n1']), { shuffle: false }));
    expect((await client.get('/name')).value).to.equal('a');
    await eventually('the client warns', () => warnings.some(message => message.includes('no leader')));
  });
});
