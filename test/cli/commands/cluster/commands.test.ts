import { expect } from 'chai';
import { long, slow } from '../../../shared/long.ts';
import { runInProcess as run } from '../../../shared/program.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster, UNREACHABLE_ADDRESS } from '../../../shared/test-cluster.ts';

describe(
  'managing a cluster from the command line',
  simulated(() => {
    const cluster = TestCluster.forEachTest();
    const address = (index: number) => cluster.addresses[index] ?? '';

    beforeEach(async () => {
      for (const id of ['a', 'b']) await cluster.start(id, { stage: 6 });
    });

    slow.it('the commands init, members and transfer-leader manage a cluster', async () => {
      const list = `a=${address(0)},b=http://${address(1)}`;
      const result = await run(['init', '--address', address(1), '--nodes', list]);
      expect(result).to.include({ status: 0, out: `a\t${address(0)}\tvoter\nb\t${address(1)}\tvoter\n` });
      expect(await run(['members', '--address', address(0)])).to.include({ status: 0, out: result.out });
      for (const to of ['a', 'b', 'a']) {
        const out = `${to} at ${cluster.address(to)} leads
`;
        expect(await run(['transfer-leader', to, '--address', address(1)])).to.include({ status: 0, out });
      }
      const secondInit = await run(['init', '--address', address(0), '--nodes', list]);
      expect(secondInit.status).to.equal(1);
      expect(secondInit.err).to.contain('ALREADY_INITIALISED');
    });

    long.it('a third node becomes a learner and then a voter, and a failed one is removed', async () => {
      const succeed = async (via: string, ...args: string[]) => {
        const { status, out, err } = await run([...args, '--address', cluster.address(via)]);
        expect(status, `${args.join(' ')}: ${err}`).to.equal(0);
        return out;
      };
      const roles = async (via: string) => (await succeed(via, 'members')).replace(/\t.*\t/g, ' ');
      for (const id of ['1', '2', '3']) await cluster.start(id);
      await succeed(
        '1',
        'init',
        '--nodes',
        `1=http://${cluster.address('1')},2=http://${cluster.address('2')}`,
      );
      await succeed('1', 'set', '/app/name', 'confer');
      await succeed('1', 'add-learner', '--node', `3=http://${cluster.address('3')}`);
      expect(await roles('1')).to.equal('1 voter\n2 voter\n3 learner\n');
      await succeed('2', 'change-membership', '--members', '1,2,3');
      expect(await roles('1')).to.equal('1 voter\n2 voter\n3 voter\n');
      expect(await succeed('3', 'get', '/app/name')).to.equal('confer\n');
      cluster.node('1').kill();
      await cluster.leader('2', '3');
      await succeed('2', 'set', '/app/name', 'raftline');
      await succeed('2', 'remove-node', '1');
      expect(await roles('2')).to.equal('2 voter\n3 voter\n');
    });

    it('add-learner with a wrong address changes nothing', async () => {
      await cluster.start('1');
      await cluster.initialise('1');
      const via = ['--address', cluster.address('1')];
      const rejected = await run(['add-learner', ...via, '--node', `2=${UNREACHABLE_ADDRESS}`]);
      expect(rejected.status).to.equal(3);
      expect(rejected.err).to.contain('NODE_UNREACHABLE').and.contain(UNREACHABLE_ADDRESS);
      expect((await run(['members', ...via])).out).to.equal(`1\t${cluster.address('1')}\tvoter\n`);
      const unknown = await run(['change-membership', ...via, '--members', '1,7']);
      expect(unknown.status).to.equal(2);
      expect(unknown.err).to.contain('UNKNOWN_NODE').and.contain('7');
    });

    it('init rejects an invalid node list with the reason', async () => {
      for (const [list, message] of [
        ['a', 'is not id=host:port'],
        [`a=${address(0)},a=${address(1)}`, 'a is listed twice'],
        [`a=${address(0)},b=127.0.0.1:0`, 'b has port 0'],
      ] as const) {
        const { status, err } = await run(['init', '--address', address(0), '--nodes', list]);
        expect(status, err).to.equal(2);
        expect(err).to.contain(message);
      }
      const other = await run(['init', '--address', address(0), '--nodes', 'a=127.0.0.1:1']);
      expect(other).to.include({ status: 2 });
      expect(other.err).to.contain(`a listens on ${address(0)}`);
      const unreachable = await run([
        'init',
        '--address',
        address(0),
        '--nodes',
        `a=${address(0)},b=127.0.0.1:1`,
      ]);
      expect(unreachable.status).to.equal(3);
      expect(unreachable.err).to.contain('NODE_UNREACHABLE');
      expect((await run(['init', '--address', address(0)])).status).to.equal(2);
      expect((await run(['get', '/a', '--address', address(0)])).err).to.contain('NOT_INITIALISED');
    });
  }),
);
