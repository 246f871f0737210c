import { expect } from 'chai';
import { long } from '../../shared/long.ts';
import { SmallServers } from '../../shared/small-servers.ts';

describe('the small server of stage 6', () => {
  const start = SmallServers.forEachTest(6);

  it('the nodes elect a leader, which commits a write', async () => {
    const cluster = await start(2);
    await cluster.set('/a', '1');
    for (const id of cluster.founders)
      expect(await cluster.succeed({ op: 'get', key: '/a' }, [id])).to.include({ value: '1' });
    expect(cluster.output.join('\n')).to.match(/^n\d is the leader in term \d+$/m);
  });

  long.it('a dead leader is replaced, and the log still starts at its first entry', async () => {
    const cluster = await start(3);
    for (let count = 1; count <= 120; count += 1) await cluster.set('/a', String(count));
    const leader = await cluster.leader();
    await cluster.kill(leader);
    const others = cluster.founders.filter(id => id !== leader);
    expect(await cluster.succeed({ op: 'get', key: '/a' }, others)).to.include({ value: '120' });
    expect(await cluster.succeed({ op: 'status' }, others)).to.have.nested.property('log.first', 1);
  });
});
