import { expect } from 'chai';
import { long, slow } from '../../shared/long.ts';
import { smallServerRules } from '../../shared/small-server/rules.ts';
import { SmallServers } from '../../shared/small-servers.ts';

smallServerRules(6);

describe('the small server of stage 6', () => {
  const start = SmallServers.forEachTest(6);

  slow.it('the nodes elect a leader, and replace it when it dies, without losing its writes', async () => {
    const cluster = await start(3);
    await cluster.set('/a', '1');
    const leader = await cluster.leader();
    await cluster.kill(leader);
    const others = cluster.founders.filter(id => id !== leader);
    expect(
      await cluster.succeed({ op: 'get', key: '/a' }, others),
      'the reply of the new leader to a read',
    ).to.include({ value: '1' });
    expect(cluster.output.join('\n'), 'the output of the servers').to.match(
      /^n\d is the leader in term \d+$/m,
    );
  });

  long.it('the log is never compacted', async () => {
    const cluster = await start(1);
    await cluster.setMany(await cluster.leader(), 120);
    expect((await cluster.succeed({ op: 'status' })).log, 'the log of the leader').to.deep.equal({
      first: 1,
      last: 121,
    });
  });
});
