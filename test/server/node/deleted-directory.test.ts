import { cpSync, renameSync, rmSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { expect } from 'chai';
import { MAX_FEATURE_LEVEL } from '../../../server/state/command-levels.ts';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { skip } from '../../shared/skip.ts';
import { ANY_PORT, TestCluster } from '../../shared/test-cluster.ts';
import { sendHttp } from '../api/http/http-client.ts';
import { identityOf } from './scripted-peer.ts';

long.describe('the data directory of a running node', () => {
  const cluster = TestCluster.forEachTest({ nodes: 1, http: ANY_PORT });
  const isReported = async () => (await cluster.status('n1')).notices?.[0].code === 'data-deleted';

  beforeEach(async function () {
    if (process.platform === 'win32') skip(this, 'does not run on Windows'); // open files keep their directory
    await eventually('node.json is final', () => identityOf(cluster.node('n1'))?.level === MAX_FEATURE_LEVEL);
  });

  it('after a deletion, the node stays ready, and status advises a backup that has every write', async () => {
    await cluster.set('n1', '/before', '1');
    rmSync(cluster.node('n1').directory, { recursive: true });
    await eventually('the deletion is reported', isReported);
    const { status, out } = await cluster.run('status');
    expect(out).to.match(/data directory of n1.* was deleted.* raftline backup FILE/);
    expect(status).to.equal(0);
    expect(await sendHttp(cluster.httpAddress('n1'), '/readyz')).to.include({ status: 200 });
    await cluster.run('backup', cluster.path('backup'));
    expect((await cluster.run('backup', '--check', cluster.path('backup'))).out).to.include('1 key');
  });

  it('the only voter rejects writes and snapshots, but serves reads and renews leases', async () => {
    const client = cluster.client();
    const { lease } = await client.request('grant', { ttl: 60 });
    await client.set('/before', '1');
    rmSync(cluster.node('n1').directory, { recursive: true });
    await eventually('the deletion is reported', isReported);
    for (const request of [{ op: 'set', key: '/before', value: '2' }, { op: 'snapshot' }]) {
      const { error } = await cluster.request('n1', request);
      expect(error, request.op).to.include({ code: 'NO_SPACE', definite: true, retry: false });
    }
    expect((await cluster.run('set', '/after', '2')).err).to.include('raftline backup FILE');
    expect(await client.get('/before')).to.include({ value: '1' });
    expect(await client.request('renew', { lease })).to.include({ ok: true });
  });

  it('a copy in its place is reported until the original is back', async () => {
    const { directory } = cluster.node('n1');
    const original = `${directory}.original`;
    renameSync(directory, original);
    cpSync(original, directory, { recursive: true });
    await eventually('the copy is reported', isReported);
    rmSync(directory, { recursive: true });
    renameSync(original, directory);
    await eventually('the notice is gone', async () => !(await isReported()));
    await cluster.set('n1', '/after', '1');
  });
});

long.describe('the only voter, once its data directory is deleted', () => {
  const limits = { tail: 0, catchUp: 0 };
  const cluster = TestCluster.forEachTest({ nodes: 1, segmentBytes: 200, limits });

  beforeEach(async function () {
    if (process.platform === 'win32') skip(this, 'does not run on Windows');
    await eventually('node.json is final', () => identityOf(cluster.node('n1'))?.level === MAX_FEATURE_LEVEL);
  });

  async function deleteDirectory(): Promise<void> {
    await cluster.set('n1', '/before', '1');
    await cluster.request('n1', { op: 'snapshot' });
    rmSync(cluster.node('n1').directory, { recursive: true });
    await eventually('the deletion is reported', async () =>
      (await cluster.status('n1')).notices?.some(({ code }: { code: string }) => code === 'data-deleted'),
    );
  }

  const expectToServe = async () =>
    expect(await cluster.request('n1', { op: 'get', key: '/before' })).to.include({ value: '1' });

  it('stays up when renewals fill a segment of its log', async () => {
    const client = cluster.client();
    const leases = await Promise.all(Array.from({ length: 8 }, () => client.request('grant', { ttl: 60 })));
    await deleteDirectory();
    // The first renewal of a lease is logged.
    for (const { lease } of leases) await client.request('renew', { lease });
    await expectToServe();
  });

  it('rejects a new member, to which it could not send its snapshot', async () => {
    await deleteDirectory();
    await cluster.start('n2');
    expect((await cluster.addLearner('n2', 'n1')).error).to.include({ code: 'NO_SPACE' });
    await expectToServe();
  });

  it('stays up when a learner returns that needs its snapshot', async () => {
    await cluster.start('n2');
    await cluster.addLearner('n2', 'n1');
    await cluster.waitForEqualState('n1', 'n2');
    await cluster.stop('n2');
    for (const value of ['1', '2', '3']) await cluster.set('n1', '/missed', value);
    await deleteDirectory();
    await cluster.node('n2').start();
    await eventually('n2 has a leader', async () => (await cluster.status('n2')).leader !== null);
    await delay(500); // the leader probes its log, and then turns to the snapshot
    await expectToServe();
  });
});

long.describe('the data directory of a leader among three voters', () => {
  const cluster = TestCluster.forEachTest({ nodes: 3 });

  it('its deletion does not stop writes, which the other voters store', async function () {
    if (process.platform === 'win32') skip(this, 'does not run on Windows');
    const leader = await cluster.leader();
    await eventually(
      'node.json is final',
      () => identityOf(cluster.node(leader))?.level === MAX_FEATURE_LEVEL,
    );
    rmSync(cluster.node(leader).directory, { recursive: true });
    await eventually(
      'the deletion is reported',
      async () => (await cluster.status(leader)).notices !== undefined,
    );
    await cluster.set(leader, '/after', '1');
  });
});
