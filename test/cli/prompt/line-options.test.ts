import { expect } from 'chai';
import { logIn, PASSWORD } from '../../shared/features.ts';
import { slow } from '../../shared/long.ts';
import { runInProcess } from '../../shared/program.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe(
  'a connection option on a line of the prompt',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const asRoot = { RAFTLINE_USER: 'root', RAFTLINE_PASSWORD: PASSWORD };
    const pipe = (env: Record<string, string>, input: string, user = '') =>
      runInProcess(['repl', '--address', user + cluster.address('n1')], env, input);
    const usersIn = (out: string) => out.match(/^\w+(?= may)/gm);

    beforeEach(() => logIn(cluster, { write: ['/app/'] }));

    slow.it('--user holds for its line, and for no later one', async () => {
      const lines = 'whoami --user app\nwhoami\nwhoami --timeout 9000\nwhoami --user root\n';
      expect(usersIn((await pipe(asRoot, lines)).out)).to.deep.equal(['app', 'root', 'root', 'root']);
      expect(await pipe(asRoot, 'set /x 1 --user app')).to.include({ status: 4 });
    });

    slow.it("--user outranks the user in the prompt's address", async () => {
      const { out } = await pipe({ RAFTLINE_PASSWORD: PASSWORD }, 'whoami --user app\nwhoami', 'root@');
      expect(usersIn(out)).to.deep.equal(['app', 'root']);
    });

    slow.it(
      "a line with its own client keeps the prompt's --user, unless its address names one",
      async () => {
        const address = cluster.address('n1');
        const lines = `whoami\nwhoami --timeout 9000\nwhoami --address root@${address}`;
        const env = { RAFTLINE_ADDRESS: `root@${address}`, RAFTLINE_PASSWORD: PASSWORD };
        const { out } = await runInProcess(['repl', '--user', 'app'], env, lines);
        expect(usersIn(out)).to.deep.equal(['app', 'app', 'root']);
      },
    );

    it('--user is rejected if there is no password for it', async () => {
      const { status, err } = await pipe({}, 'set /app/x 1 --user app');
      expect(status).to.equal(2);
      expect(err).to.include('set: --user: this prompt has no password for that user');
    });

    it('--user needs no password while access control is off', async () => {
      expect(await pipe(asRoot, 'access off')).to.include({ status: 0 });
      expect(await pipe({}, 'set /app/x 1 --user app --quiet\nget /app/x')).to.include({
        status: 0,
        out: '1\n',
      });
    });

    for (const flag of ['--tls-ca', '--tls-cert', '--tls-key'])
      it(`${flag} is rejected if it names another file`, async () => {
        const { status, err } = await pipe(asRoot, `set /x 1 ${flag} other.pem`);
        expect(status).to.equal(2);
        expect(err).to.include(`set: ${flag} cannot be changed for one line`);
      });

    it("a TLS option is accepted if its file has the content of the prompt's", async () => {
      const env = { ...asRoot, RAFTLINE_TLS_KEY: cluster.write('own.key', 'key') };
      expect(await pipe(env, `set /x 1 --tls-key ${cluster.write('copy.key', 'key')}`)).to.include({
        status: 0,
      });
    });
  }),
);
