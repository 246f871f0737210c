import { expect } from 'chai';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { SmallServers } from '../../shared/small-servers.ts';

describe('the small server of stage 5', () => {
  const start = SmallServers.forEachTest(5);

  it('a read at a follower returns the write that was acknowledged before it', async () => {
    const cluster = await start(2);
    for (const value of ['1', '2', '3']) {
      await cluster.set('/a', value);
      expect(await cluster.succeed({ op: 'get', key: '/a' }, ['n2'])).to.include({ value });
    }
  });

  long.it('a leader without a majority rejects writes and reads, but serves stale reads', async () => {
    const cluster = await start(2);
    await cluster.set('/a', '1');
    await cluster.kill('n2');
    await eventually('the leader has noticed', async () => {
      const { error } = await cluster.request('n1', { op: 'set', key: '/a', value: '2' });
      return error?.code === 'NO_QUORUM' && error.definite;
    });
    expect((await cluster.request('n1', { op: 'get', key: '/a' })).error).to.include({ code: 'NO_QUORUM' });
    expect(await cluster.localValue('n1', '/a')).to.equal('1');
  });

  long.it('nobody replaces a dead leader', async () => {
    const cluster = await start(3);
    await cluster.kill('n1');
    expect((await cluster.request('n2', { op: 'get', key: '/a' })).error).to.include({ code: 'NO_QUORUM' });
    const { error } = await cluster.request('n2', { op: 'set', key: '/a', value: '1' });
    expect(error).to.have.nested.property('leader.id', 'n1');
  });
});
