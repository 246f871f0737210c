import { expect } from 'chai';
import { addUsers, asRoot, PASSWORD } from '../../../server/api/etcd/etcd-cluster.ts';
import { slow } from '../../../shared/long.ts';
import { InProcessProgram } from '../../../shared/program.ts';
import { advance, simulated, simulation } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { allowWarnings, collectProcessWarnings } from '../../../shared/warnings.ts';

slow.describe(
  'raftline elect that is denied',
  simulated(() => {
    const programs: InProcessProgram[] = [];
    afterEach(() => Promise.all(programs.splice(0).map(program => program.end())));
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    collectProcessWarnings(/is denied|is allowed again/);
    allowWarnings('wrong-passwords');
    const allow = (prefix: string) => asRoot(cluster, { op: 'set-role', role: 'ann', write: [prefix] });
    const exitWithin = (program: InProcessProgram, ms: number) => Promise.race([program.exit, advance(ms)]);
    const leader = async () => (await cluster.client(['n1'], ROOT).leader('job'))?.value;
    const ROOT = { user: 'root', password: PASSWORD };

    beforeEach(async () => {
      await addUsers(cluster);
      await asRoot(cluster, { op: 'access', on: true });
      await allow('/elections/');
    });

    async function campaign(value: string): Promise<InProcessProgram> {
      const env = {
        RAFTLINE_ADDRESS: cluster.address('n1'),
        RAFTLINE_USER: 'ann',
        RAFTLINE_PASSWORD: PASSWORD,
      };
      const program = new InProcessProgram(['elect', 'job', value], env, simulation().createHost(value));
      programs.push(program);
      await advance(1_000);
      return program;
    }

    it('exits with 4 if it has never joined the queue', async () => {
      await allow('/other/');
      expect(await (await campaign('first')).finish()).to.include({ status: 4 });
    });

    it('keeps its leadership through a short denial', async () => {
      const first = await campaign('first');
      await allow('/other/');
      await advance(5_000);
      await allow('/elections/');
      expect(await exitWithin(first, 15_000)).to.equal(undefined);
      expect(await leader()).to.equal('first');
    });

    it('loses its leadership in a long denial, after which its standby takes over', async () => {
      const first = await campaign('first');
      const standby = await campaign('second');
      await allow('/other/');
      expect(await exitWithin(first, 15_000)).to.include({ status: 3 });
      expect(await exitWithin(standby, 80_000)).to.equal(undefined);
      await allow('/elections/');
      await advance(15_000);
      expect(await leader()).to.equal('second');
    });

    it('a standby exits with 4 once a password from a variable has been rejected for a minute', async () => {
      await cluster.client(['n1'], ROOT).elect('job', 'root');
      const standby = await campaign('second');
      await asRoot(cluster, { op: 'remove-user', user: 'ann' });
      expect(await exitWithin(standby, 59_000)).to.equal(undefined);
      expect(await exitWithin(standby, 20_000)).to.include({ status: 4 });
    });
  }),
);
