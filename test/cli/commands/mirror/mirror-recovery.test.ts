import { expect } from 'chai';
import { addUsers, asRoot, PASSWORD } from '../../../server/api/etcd/etcd-cluster.ts';
import { FaultyCluster } from '../../../shared/faulty-cluster.ts';
import { slow } from '../../../shared/long.ts';
import { cheapHash } from '../../../shared/passwords.ts';
import { InProcessProgram } from '../../../shared/program.ts';
import { advance, simulated, simulation } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { allowWarnings, collectProcessWarnings } from '../../../shared/warnings.ts';

describe(
  'a mirror that loses a cluster',
  simulated(() => {
    const programs: InProcessProgram[] = [];
    afterEach(() => Promise.all(programs.splice(0).map(program => program.end())));
    const nodes = FaultyCluster.forEachTest();
    const source = nodes.cluster;
    const target = TestCluster.forEachTest();
    collectProcessWarnings(/is denied/);
    let hostCount = 0;

    beforeEach(async () => {
      await nodes.bootstrap();
      await target.start('t1');
      await target.initialise('t1');
    });

    async function startMirror(sourceId: string, env = {}) {
      hostCount += 1;
      const host = simulation().createHost(`mirror${hostCount}`);
      const args = ['mirror', '/app/', '--to', target.address('t1')];
      const program = new InProcessProgram(
        args,
        { RAFTLINE_ADDRESS: source.address(sourceId), ...env },
        host,
      );
      programs.push(program);
      await advance(1_000);
      const cutOffFrom = (id: string) => simulation().network.partition([[host.name], [id]]);
      return { program, host, cutOffFrom };
    }

    type Started = Awaited<ReturnType<typeof startMirror>>;
    const copy = async () => (await target.request('t1', { op: 'get', key: '/app/flag' })).value;
    const FAULTS: Record<string, [(mirror: Started) => unknown, RegExp]> = {
      'is cut off from its source': [
        mirror => mirror.cutOffFrom('n3'),
        /not receiving changes[\s\S]*a standby may/,
      ],
      'has a source node with a full disk': [
        () => nodes.fillDisk('n3'),
        /not receiving changes[\s\S]*a standby may/,
      ],
      'is cut off from its target': [mirror => mirror.cutOffFrom('t1'), /lost its leadership in the target/],
    };

    for (const [fault, [inject, warning]] of Object.entries(FAULTS))
      slow.it(`warns, gives way to a standby, and returns after the repair, if it ${fault}`, async () => {
        const active = await startMirror('n3');
        const standby = await startMirror('n1');
        await inject(active);
        await source.set('n1', '/app/flag', 'during');
        await advance(12_000);
        expect(await copy()).to.equal('during');
        expect(active.program.errors).to.match(warning);

        await standby.program.terminate();
        await source.set('n1', '/app/flag', 'after');
        await advance(10_000);
        expect(active.program.errors).to.not.include('active again');
        nodes.repair();
        await advance(10_000);
        expect(await copy()).to.equal('after');
        expect(active.program.errors).to.include('active again');
      });

    slow.it('outlasts a wrong role, unless it has never worked', async () => {
      await addUsers(source);
      await asRoot(source, { op: 'access', on: true });
      const allow = (read: string[]) => asRoot(source, { op: 'set-role', role: 'ann', read });
      const env = { RAFTLINE_USER: 'ann', RAFTLINE_PASSWORD: PASSWORD };
      expect(await (await startMirror('n3', env)).program.finish()).to.include({ status: 4 });
      await allow(['/app/']);
      const { program } = await startMirror('n3', env);
      await allow(['/other/']);
      await source.set('n1', '/app/flag', 'on');
      await advance(10_000);
      expect(await copy()).to.equal(null);
      expect(program.errors).to.match(/not receiving changes, because .* the user is denied/);
      await allow(['/app/']);
      await advance(5_000);
      expect(await copy()).to.equal('on');
    });

    slow.describe('with a login at its source', () => {
      const env = { RAFTLINE_USER: 'ann', RAFTLINE_PASSWORD: PASSWORD };
      const allow = (read: string[]) => asRoot(source, { op: 'set-role', role: 'ann', read });
      collectProcessWarnings(/is denied/);
      allowWarnings('wrong-passwords');

      beforeEach(async () => {
        await addUsers(source);
        await asRoot(source, { op: 'access', on: true });
        await allow(['/app/']);
      });

      it('a standby that takes over during a denial outlasts it too', async () => {
        const active = await startMirror('n3', env);
        await startMirror('n1', env);
        await allow(['/other/']);
        await active.program.terminate();
        await asRoot(source, { op: 'set', key: '/app/flag', value: 'on' });
        await advance(3_000);
        await allow(['/app/']);
        await advance(10_000);
        expect(await copy()).to.equal('on');
      });

      it('exits with 4 once a password from a variable has been rejected for a minute', async () => {
        const { program } = await startMirror('n3', env);
        await asRoot(source, { op: 'remove-user', user: 'ann' });
        expect(await Promise.race([program.exit, advance(59_000)])).to.equal(undefined);
        expect(await Promise.race([program.exit, advance(20_000)])).to.include({ status: 4 });
      });
    });

    slow.describe('with a password file for its target', () => {
      allowWarnings('wrong-passwords');

      it('outlasts a rotation, however late the file follows', async () => {
        const root = target.client(['t1'], { user: 'root', password: PASSWORD });
        const setPassword = (user: string, password: string) =>
          root.request('set-user', { user, hash: cheapHash(password), all: true });
        await setPassword('root', PASSWORD);
        await setPassword('copier', 'first');
        await root.request('access', { on: true });
        const file = target.write('password', 'first\n');
        const { program } = await startMirror('n3', {
          RAFTLINE_TO_USER: 'copier',
          RAFTLINE_TO_PASSWORD_FILE: file,
        });
        await setPassword('copier', 'second');
        await source.set('n1', '/app/flag', 'on');
        expect(await Promise.race([program.exit, advance(80_000)])).to.equal(undefined);
        expect(await root.get('/app/flag')).to.include({ value: null });
        target.write('password', 'second\n');
        await advance(15_000);
        expect(await root.get('/app/flag')).to.include({ value: 'on' });
      });
    });

    slow.it('stays active and silent through a change of the leader of its source', async () => {
      const { program } = await startMirror('n3');
      source.node('n1').kill();
      await advance(12_000);
      expect(program.errors).to.equal('');
    });

    slow.it('stays active while one change takes longer than its TTL to arrive', async () => {
      const { program, host } = await startMirror('n3');
      simulation().network.throttle('n3', host.name, 400_000);
      await source.set('n1', '/app/flag', 'x'.repeat(500_000));
      await advance(8_000);
      expect(await copy()).to.equal(null);
      await advance(10_000);
      expect(await copy()).to.have.length(500_000);
      expect(program.errors).to.equal('');
    });
  }),
);
