import { execFile, spawnSync } from 'node:child_process';
import { promisify } from 'node:util';
import { expect } from 'chai';
import { connect } from '../../../client/client.ts';
import { freeAddress } from '../../../tools/shared/free-ports.ts';
import { eventually } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

const CLIENT = new URL('../../../client/client.ts', import.meta.url).href;

describe(
  'the events of a client',
  simulated(() => {
    const cluster = TestCluster.forSuite();

    slow.it(
      'connected and disconnected events report the node address and the reason for a disconnect',
      async () => {
        const [first = '', ...others] = cluster.ids;
        const addressOf = (id: string) => cluster.address(id);
        const client = cluster.client();
        const events: string[] = [];
        client.on('connected', ({ address }) => events.push(`connected ${address}`));
        client.on('disconnected', ({ address, reason }) => events.push(`disconnected ${address} ${reason}`));
        await client.set('/a', '1');
        await eventually('the first connection is reported', () => events.length > 0);
        expect(events).to.deep.equal([`connected ${addressOf(first)}`]);
        cluster.node(first).kill();
        await client.set('/a', '2');
        await eventually('the next connection is reported', () => events.length > 2);
        expect(events[1]).to.match(
          new RegExp(`^disconnected ${addressOf(first)} (closed|reset) the connection`),
        );
        expect(others.map(id => `connected ${addressOf(id)}`)).to.include(events[2]);
        const { length } = events;
        await client.close();
        expect(events, 'closing it is no news').to.have.length(length);
      },
    );

    it('an unreachable cluster is reported once', async () => {
      const addresses = [await freeAddress(), await freeAddress()];
      const client = connect(addresses, { timeout: 300 });
      const reasons: string[] = [];
      client.on('disconnected', ({ reason }) => reasons.push(reason));
      await client.get('/a').catch(() => {});
      expect(reasons).to.deep.equal(['refused the connection (ECONNREFUSED)']);
      await client.close();
    });

    slow.it('a listener is notified of each new leader until it is removed', async () => {
      const [leader = ''] = await cluster.idsFromLeader();
      const client = cluster.client(cluster.ids.filter(id => id !== leader));
      const leaders: (string | null)[] = [];
      const stop = client.on('leader', ({ id }) => leaders.push(id));
      await eventually('the current leader is reported', () => leaders[0] === leader);
      cluster.node(leader).kill();
      await eventually('the next leader is reported', () => ![leader, null].includes(leaders.at(-1) ?? null));
      const { length } = leaders;
      stop();
      await cluster.node(leader).start();
      await cluster.elect(leader);
      await advance(1_000);
      expect(leaders).to.have.length(length);
    });
  }),
);

describe('the debug log of a client', () => {
  const cluster = TestCluster.forEachTest({ nodes: 1 });

  long.it('DEBUG=raftline* prints the events of a client, without values and passwords', async () => {
    const program = `
      import { connect } from ${JSON.stringify(CLIENT)};
      const client = connect(process.argv[1], { shuffle: false, timeout: 60_000, user: 'app', password: 'battery staple' });
      await client.set('/a', 'very secret');
      await client.get('/a');
      await client.close();`;
    const deadAddress = await freeAddress();
    const [node = ''] = cluster.addresses;
    const args = ['--input-type=module', '-e', program, `${deadAddress},${node}`];
    const run = (DEBUG: string) =>
      promisify(execFile)(process.execPath, args, { env: { ...process.env, DEBUG }, timeout: 60_000 });
    const { stderr } = await run('raftline*');
    for (const line of [
      `connecting to ${deadAddress}`,
      `disconnected from ${deadAddress}: it refused the connection (ECONNREFUSED)`,
      `connecting to ${node}`,
      `connected to ${node}`,
    ])
      expect(stderr).to.contain(`raftline:client ${line}`);
    expect(stderr).not.to.match(/secret|staple/);
    const script = `
      import { connect } from ${JSON.stringify(CLIENT)};
      function saveSettings() {
        connect(process.argv[1], { failFast: true }).set('/a', '1');
      }
      saveSettings();`;
    const crash = spawnSync(process.execPath, ['--input-type=module', '-e', script, deadAddress], {
      env: { ...process.env, DEBUG: 'raftline*' },
      encoding: 'utf8',
      timeout: 60_000,
    });
    expect(crash.stderr, 'an error that nobody awaits').to.match(
      /ClientError: no node.*\n[\s\S]* at saveSettings/,
    );
    expect((await run('express:*, raftline:client')).stderr).to.contain('connecting to');
    for (const others of ['other', 'raftline', 'raftline*,-raftline:client'])
      expect((await run(others)).stderr, others).to.equal('');
  });
});
