import { expect } from 'chai';
import { slow } from '../../shared/long.ts';
import { smallServerRules } from '../../shared/small-server/rules.ts';
import { SmallServers } from '../../shared/small-servers.ts';

smallServerRules(3);

describe('the small server of stage 3', () => {
  const start = SmallServers.forEachTest(3);

  slow.it('writes reach the follower over gRPC, with empty strings intact', async () => {
    const cluster = await start(2);
    await cluster.set('/empty', '');
    await cluster.set('/é', '日本語');
    expect(await cluster.localValue('n2', '/empty')).to.equal('');
    await cluster.succeed({ op: 'remove', key: '/empty' });
    expect(await cluster.request('n2', { op: 'list' })).to.deep.include({ keys: ['/é'] });
    await cluster.succeed({ op: 'remove', prefix: '' });
    expect(await cluster.request('n2', { op: 'list' })).to.deep.include({ keys: [] });
  });

  slow.it('a restarted node is connected again, but never gets what it missed', async () => {
    const cluster = await start(2);
    await cluster.set('/a', 'old');
    await cluster.kill('n2');
    await cluster.start('n2');
    await cluster.set('/b', 'new');
    expect(await cluster.request('n2', { op: 'list' })).to.deep.include({ keys: ['/b'] });
  });
});
