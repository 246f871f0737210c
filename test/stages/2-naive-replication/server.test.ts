import { expect } from 'chai';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { long, slow } from '../../shared/long.ts';
import { smallServerRules } from '../../shared/small-server/rules.ts';
import { SmallServers } from '../../shared/small-servers.ts';

smallServerRules(2);

describe('the small server of stage 2', () => {
  const start = SmallServers.forEachTest(2);

  slow.it(
    'the leader copies a write to its follower, which names the leader and serves only local reads',
    async () => {
      const cluster = await start(2);
      await cluster.set('/a', '1');
      expect(await cluster.request('n2', { op: 'get', key: '/a' })).to.include({ value: '1', local: true });
      const { error } = await cluster.request('n2', { op: 'set', key: '/a', value: '2' });
      expect(error).to.deep.include({
        code: 'NOT_LEADER',
        leader: { id: 'n1', address: cluster.addressOf('n1') },
      });
      const read = await cluster.request('n2', { op: 'get', key: '/a', read: 'linearizable' });
      expect(read.error).to.include({ code: 'WRONG_STAGE' });
    },
  );

  long.it('a failed write persists, and a restarted node never gets what it missed', async () => {
    const cluster = await start(4);
    await cluster.kill('n4');
    await cluster.set('/a', 'old', ['n1']);
    await cluster.kill('n3');
    const { error } = await cluster.request('n1', { op: 'set', key: '/a', value: 'failed' });
    expect(error).to.include({ code: 'NO_QUORUM', definite: false });
    await cluster.waitForValue('n2', '/a', 'failed');
    await cluster.start('n3');
    await cluster.set('/b', 'new', ['n1']);
    const values = await Promise.all(['n1', 'n2', 'n3'].map(id => cluster.localValue(id, '/a')));
    expect(values).to.deep.equal(['old', 'failed', null]);
  });

  long.it('two writes with the same condition both succeed', async () => {
    const cluster = await start(2);
    const { mod } = await cluster.set('/count', '0');
    const clients = await Promise.all([1, 2].map(() => LineClient.connect(cluster.addressOf('n1'))));
    for (const client of clients) await client.request({ op: 'ping' });
    cluster.pause('n2');
    for (const client of clients) client.send({ op: 'set', key: '/count', value: '1', if: { mod } });
    // The leader has read both writes by the time that it answers a later connection.
    await cluster.request('n1', { op: 'ping' });
    cluster.resume('n2');
    for (const client of clients) {
      expect(await client.readReply()).to.include({ ok: true });
      await client.close();
    }
  });
});
