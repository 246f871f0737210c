import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { freeAddresses } from '../../../tools/shared/free-ports.ts';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { Program, raftline as run } from '../../shared/program.ts';

describe('discovery through another cluster', function () {
  this.timeout(120_000);
  let data: string;
  let registry: Program;
  const programs: Program[] = [];
  let addresses: readonly string[] = [];
  /** Each test uses its own discovery token. */
  let tokens = 0;
  const addressAt = (index: number) => addresses[index] ?? '';
  const token = () => `${addressAt(0)}/orders-${tokens}`;

  before(async () => {
    data = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    addresses = await freeAddresses(1);
    registry = start('registry', 0, '--nodes', `registry=${addressAt(0)}`);
    await registry.waitForOutput(/ listens on /);
    await eventually('the registry leads', async () => {
      return (await run(['set', '/a', '1', '--address', addressAt(0)])).status === 0;
    });
    programs.length = 0;
  });
  beforeEach(async () => {
    tokens += 1;
    addresses = [addressAt(0), ...(await freeAddresses(4))];
  });
  afterEach(() => Promise.all(programs.splice(0).map(program => program.end())));
  after(async () => {
    await registry.end();
    rmSync(data, { recursive: true, force: true });
  });

  function start(id: string, index: number, ...flags: string[]): Program {
    const nodeFlags = ['--id', id, '--listen', addressAt(index), '--data', join(data, `${tokens}`, id)];
    const program = new Program(['serve', ...nodeFlags, ...flags]);
    programs.push(program);
    return program;
  }

  const discover = (id: string, index: number, size = 3) =>
    start(id, index, '--discovery', token(), '--size', String(size));

  async function roles(index: number): Promise<Record<string, string>> {
    const { out } = await run(['members', '--json', '--address', addressAt(index)]);
    const { members } = JSON.parse(out) as { members: { id: string; role: string }[] };
    return Object.fromEntries(members.map(({ id, role }) => [id, role]));
  }

  long.it('a node that has lost its data is not accepted again under its id', async () => {
    const founders = ['a', 'b', 'c'].map((id, index) => discover(id, index + 1));
    await Promise.all(founders.map(program => program.waitForOutput(/begins a cluster of/)));
    await founders[0]?.end();
    rmSync(join(data, `${tokens}`, 'a'), { recursive: true });
    const wiped = discover('a', 1);
    expect((await wiped.exit).status).to.equal(2);
    expect(wiped.errors).to.contain('lost its data').and.contain('new --id');
  });

  long.it('nodes that expect different numbers of initial members do not bootstrap a cluster', async () => {
    await discover('a', 1).waitForOutput(/1 of 3/);
    const other = discover('b', 2, 5);
    expect((await other.exit).status).to.equal(2);
    expect(other.errors).to.contain('a cluster of 3 nodes, not 5');
  });

  it('raftline discover lists the registered nodes, and shows which are up', async () => {
    const [a, b] = [discover('a', 1), discover('b', 2)];
    await Promise.all([a, b].map(program => program.waitForOutput(/2 of 3/)));
    await eventually('both nodes are listed as up', async () => {
      const { status, out } = await run(['discover', token()]);
      return status === 0 && /^a\t\S+\tfounder\tup$/m.test(out) && /^b\t\S+\tfounder\tup$/m.test(out);
    });
    await b.end();
    await eventually(
      'one node is listed as down',
      async () => {
        return /^b\t\S+\tfounder\tdown$/m.test((await run(['discover', token()])).out);
      },
      30_000,
    );
    const unknownToken = await run(['discover', `${addressAt(0)}/nobody`]);
    expect(unknownToken).to.include({ status: 1, out: '' });
  });

  // This test runs last, because it stops the registry.
  long.it(
    'the first three nodes bootstrap the cluster, a fourth becomes a learner, and a restarted node is recognised',
    async () => {
      const [a, b] = [discover('a', 1), discover('b', 2)];
      await a.waitForOutput(/2 of 3 have registered/);
      const c = discover('c', 3);
      await Promise.all([a, b, c].map(program => program.waitForOutput(/begins a cluster of/)));
      await eventually('the cluster accepts writes', async () => {
        return (await run(['set', '/order', '66', '--address', addressAt(1)])).status === 0;
      });
      const d = discover('d', 4);
      await d.waitForOutput(/is a learner now/);
      await eventually('the first node knows the new member', async () => (await roles(1)).d !== undefined);
      expect(await roles(1)).to.deep.equal({ a: 'voter', b: 'voter', c: 'voter', d: 'learner' });
      await eventually('the late node has caught up', async () => {
        return (await run(['get', '/order', '--address', addressAt(4)])).out === '66\n';
      });

      await a.end();
      await registry.end();
      const restarted = discover('a', 1);
      await restarted.waitForOutput(/ listens on /);
      await eventually('the node has rejoined without the registry', async () => {
        const { role } = JSON.parse((await run(['status', '--json', '--address', addressAt(1)])).out);
        return role === 'follower' || role === 'leader';
      });
      expect((await roles(1)).a).to.equal('voter');
    },
  );
});
