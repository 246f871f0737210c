import { cpSync, renameSync, rmSync } from 'node:fs';
import { expect } from 'chai';
import { MAX_FEATURE_LEVEL } from '../../../src/state/command-levels.ts';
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
