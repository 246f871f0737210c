import { expect } from 'chai';
import { addUsers, asRoot, PASSWORD } from '../../server/api/etcd/etcd-cluster.ts';
import { slow } from '../../shared/long.ts';
import { InProcessProgram } from '../../shared/program.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { allowWarnings, collectProcessWarnings } from '../../shared/warnings.ts';

describe(
  'a watching command that is denied',
  simulated(() => {
    const programs: InProcessProgram[] = [];
    afterEach(() => Promise.all(programs.splice(0).map(program => program.end())));
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const warnings = collectProcessWarnings(/denied/i);
    allowWarnings('wrong-passwords');
    const allow = (prefix: string) => asRoot(cluster, { op: 'set-role', role: 'ann', read: [prefix] });

    async function start(args: string[]): Promise<InProcessProgram> {
      warnings.length = 0;
      await cluster.set('n1', '/app/flag', 'on');
      await addUsers(cluster);
      await asRoot(cluster, { op: 'access', on: true });
      await allow('/');
      const login = { RAFTLINE_USER: 'ann', RAFTLINE_PASSWORD: PASSWORD };
      const program = new InProcessProgram(args, {
        RAFTLINE_ADDRESS: cluster.address('n1'),
        ...login,
      });
      programs.push(program);
      await advance(2_000);
      return program;
    }

    const template = () => cluster.write('app.liquid', `{{ '/app/flag' | key }}`);
    const COMMANDS: Record<string, () => string[]> = {
      'services --watch': () => ['services', 'web', '--watch'],
      watch: () => ['watch', '/app/'],
      'watch with a command': () => ['watch', '/app/', '--', 'true'],
      'watch --cluster': () => ['watch', '--cluster'],
      'render --watch': () => ['render', template(), '--out', cluster.path('app.conf'), '--watch'],
    };
    const retirePassword = () => asRoot(cluster, { op: 'remove-user', user: 'ann' });

    for (const [name, args] of Object.entries(COMMANDS)) {
      slow.it(
        `${name} exits with 4 once a password from a variable has been rejected for a minute`,
        async () => {
          const program = await start(args());
          await retirePassword();
          expect(await Promise.race([program.exit, advance(59_000)])).to.equal(undefined);
          expect(await Promise.race([program.exit, advance(20_000)])).to.include({ status: 4 });
        },
      );

      if (name === 'watch --cluster') continue;
      slow.it(`${name} names only the denial, and exits with 0 on Ctrl-C`, async () => {
        const program = await start(args());
        await allow('/other/');
        await advance(5_000);
        program.kill('SIGINT');
        const { status, err } = await program.finish();
        expect(status, err).to.equal(0);
        expect([...warnings, err].join())
          .to.include('is denied, and keeps trying')
          .and.not.to.include('not receiving changes');
      });
    }
  }),
);
