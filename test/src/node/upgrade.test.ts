import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { Security } from '../../../src/net/security.ts';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { cheapHash } from '../../shared/passwords.ts';
import { PROGRAM } from '../../shared/program.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { skip } from '../../shared/skip.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { allowWarnings } from '../../shared/warnings.ts';

const WRITER = fileURLToPath(new URL('../../shared/steady-writer.js', import.meta.url));
const IDS = [1, 2, 3] as const;
const addressOf = (node: number) => `10.77.0.${node}:7001`;
const NODES = IDS.map(node => `n${node}=${addressOf(node)}`).join(',');

/** The applications have no session, so an election that a busy machine causes would fail one of their writes. */
const TIMING_FLAGS = ['--election-timeout', '2000'];

/** The hosts of the nodes and of the applications: two connected network namespaces. */
const [NODE_NAMESPACE, REMOTE_NAMESPACE] = [`raftline-${process.pid}-a`, `raftline-${process.pid}-b`];
const VETH_SETUP_SCRIPT = `set -e; a=$1; b=$2; ip netns add $a; ip netns add $b
  ip -n $a link add cable type veth peer name cable netns $b
  for i in 1 2 3; do ip -n $a addr add 10.77.0.$i/24 dev cable; done; ip -n $b addr add 10.77.0.9/24 dev cable
  for n in $a $b; do ip -n $n link set lo up; ip -n $n link set cable up; done`;

long.describe(
  'a rolling restart that enables a peer secret',
  simulated(() => {
    allowWarnings('refused');
    const cluster = TestCluster.forEachTest({});

    it('an application keeps writing, and the warning about impersonation ends with --insecure', async () => {
      const secretFile = cluster.write('secret', 'the secret that all nodes share\n');
      const restartAll = async (isInsecure: boolean, client = cluster.client()) => {
        for (const id of cluster.ids) {
          await Promise.all([cluster.stop(id), client.set('/stopping', id)]);
          await cluster.start(id, { security: new Security(id, { secretFile, isInsecure }) });
          await client.set('/started', id);
          await advance(500);
        }
      };
      await restartAll(true);
      await cluster.request('n1', { op: 'set-user', user: 'app', hash: cheapHash('app'), all: true });
      await cluster.request('n1', { op: 'access', on: true });
      const client = cluster.client(cluster.ids, { user: 'app', password: 'app' });
      expect((await client.status()).notice).to.include('can impersonate a node');
      await restartAll(false, client);
      expect((await client.status()).notice).to.equal(undefined);
    });
  }),
);

// On real time, since it follows the guide with the program, its flags and applications on another machine.
long.describe(
  'the upgrade from version 0.1.0, whose nodes did not authenticate each other, following docs/guides/upgrades.md',
  function () {
    this.timeout(300_000);
    const home = mkdtempSync(join(tmpdir(), 'raftline-upgrade-'));
    const secret = join(home, 'secret');
    const started: ChildProcess[] = [];
    const nodes = new Map<number, ChildProcess>();

    before(function () {
      writeFileSync(secret, 'the secret that all nodes share\n');
      if (spawnSync('sh', ['-c', VETH_SETUP_SCRIPT, 'sh', NODE_NAMESPACE, REMOTE_NAMESPACE]).status === 0)
        return;
      skip(this, 'needs the program ip, and the right to make network namespaces');
    });
    after(async () => {
      for (const child of started) {
        if (child.exitCode !== null || child.signalCode !== null) continue;
        child.kill('SIGKILL');
        await once(child, 'exit');
      }
      for (const name of [NODE_NAMESPACE, REMOTE_NAMESPACE]) spawnSync('ip', ['netns', 'del', name]);
      rmSync(home, { recursive: true, force: true });
    });

    function start(
      namespace: string,
      args: readonly string[],
      env: Record<string, string> = {},
    ): ChildProcess {
      const child = spawn('ip', ['netns', 'exec', namespace, process.execPath, ...args], {
        stdio: ['ignore', 'pipe', 'ignore'],
        env: { ...process.env, ...env },
      });
      started.push(child);
      return child;
    }

    /** Runs a command on the machine of n1, which listens at every address. */
    function run(args: readonly string[], input = '', user = 'me'): string {
      const env = { ...process.env, RAFTLINE_ADDRESS: '', RAFTLINE_USER: user, RAFTLINE_PASSWORD: 'mine' };
      const command = ['netns', 'exec', NODE_NAMESPACE, process.execPath, PROGRAM, ...args];
      return spawnSync('ip', command, { input, env, encoding: 'utf8' }).stdout;
    }

    /** Starts or restarts a node, and waits until the leader is in contact with every member. */
    async function restart(node: number, flags: readonly string[]): Promise<void> {
      const before = nodes.get(node);
      before?.kill('SIGTERM');
      if (before !== undefined) await once(before, 'exit');
      const nodeFlags = ['--id', `n${node}`, '--listen', addressOf(node), '--data', join(home, `n${node}`)];
      nodes.set(
        node,
        start(NODE_NAMESPACE, [PROGRAM, 'serve', ...nodeFlags, '--nodes', NODES, ...TIMING_FLAGS, ...flags]),
      );
      if (nodes.size < IDS.length) return;
      const statusOf = (id: number) =>
        JSON.parse(run(['status', '--json', '--address', addressOf(id)]) || '{}');
      // The leader reports a stopped member as active for up to two election timeouts.
      await eventually(`n${node} knows the leader`, () => statusOf(node).leader);
      await eventually(`all members respond after the start of n${node}`, () =>
        IDS.some(id => {
          const { role, members = [] } = statusOf(id);
          return (
            role === 'leader' &&
            members.every(({ active, lag }: Record<string, unknown>) => active && lag !== undefined)
          );
        }),
      );
    }

    /** An application on another machine, with its successful and failed writes. */
    function startApplication(env: Record<string, string> = {}) {
      const child = start(REMOTE_NAMESPACE, [WRITER, IDS.map(addressOf).join(',')], env);
      let output = '';
      child.stdout?.on('data', text => {
        output += text;
      });
      const lines = () => output.split('\n').length;
      const isServed = async (phase: string) => {
        const logged = lines();
        await eventually(
          () => `the program writes ${phase}: ${output.slice(-200)}`,
          () => lines() > logged + 5 || output.includes('refused'),
        );
        expect(/refused.*/.exec(output)?.[0], phase).to.equal(undefined);
      };
      return { isServed, end: () => child.kill('SIGKILL') };
    }

    it('a rolling upgrade that enables a peer secret and access control interrupts no application', async () => {
      for (const node of IDS) await restart(node, ['--insecure']);
      const old = startApplication();
      await old.isServed('before the upgrade');
      for (const node of IDS) {
        await restart(node, ['--secret-file', secret, '--insecure']);
        await old.isServed(`after the upgrade of n${node}`);
      }
      const addressFlags = ['--address', addressOf(1), '--timeout', '60s'];
      expect(run(['user', 'set', 'me', '--all', ...addressFlags], 'mine\n', '')).to.equal('user me is set\n');
      expect(run(['user', 'set', 'app', '--all', ...addressFlags], 'its own\n', '')).to.equal(
        'user app is set\n',
      );
      const upgraded = startApplication({ RAFTLINE_USER: 'app', RAFTLINE_PASSWORD: 'its own' });
      await upgraded.isServed('with its user');
      old.end();
      expect(run(['access', 'on', ...addressFlags])).to.include('access control is on');
      for (const node of IDS) {
        await restart(node, ['--secret-file', secret]);
        await upgraded.isServed(`after the last restart of n${node}`);
      }
    });
  },
);
