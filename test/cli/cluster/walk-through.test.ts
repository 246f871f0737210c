import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { expect } from 'chai';
import { Switchboard } from '../../../lab/cluster/switchboard.ts';
import { freeAddresses } from '../../../tools/shared/free-ports.ts';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { eventually, retryUntilFinal } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { cheapHash } from '../../shared/passwords.ts';
import { Program, raftline as run } from '../../shared/program.ts';

const EXIT_UNAVAILABLE = 3;

describe('managing a cluster with processes and the command line', function () {
  this.timeout(120_000);
  let data: string;
  const programs: Program[] = [];
  let addresses: readonly string[];

  beforeEach(async () => {
    data = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    addresses = await freeAddresses(5);
  });
  afterEach(async () => {
    await Promise.all(programs.splice(0).map(program => program.end()));
    rmSync(data, { recursive: true, force: true });
  });

  const addressAt = (index: number) => addresses[index] ?? '';

  /** Starts a node with an id, at one of the addresses, on a data directory of its own. */
  function serve(id: string, index: number, ...flags: string[]): Promise<Program> {
    return serveWith({}, id, index, ...flags);
  }

  async function serveWith(
    env: Record<string, string>,
    id: string,
    index: number,
    ...flags: string[]
  ): Promise<Program> {
    const nodeFlags = ['--id', id, '--listen', addressAt(index), '--data', join(data, id)];
    const program = new Program(['serve', ...nodeFlags, ...flags], 'pipe', env);
    programs.push(program);
    await program.waitForOutput(/ listens on /);
    return program;
  }

  /** Runs a command that must succeed, and returns its output. Repeats it if a node times out or the leader changes. */
  async function raftline(...args: string[]): Promise<string> {
    let result = await run(args);
    await eventually(
      () => `the cluster is available for ${args.join(' ')}: ${result.err}`,
      async () => {
        if (result.status === EXIT_UNAVAILABLE) result = await run(args);
        return result.status !== EXIT_UNAVAILABLE;
      },
    );
    const { status, out, err } = result;
    expect(status, `${args.join(' ')}: ${out}${err}`).to.equal(0);
    return out;
  }

  async function roles(index = 0): Promise<Record<string, string>> {
    const out = await raftline('members', '--address', addressAt(index));
    return Object.fromEntries(
      out
        .trim()
        .split('\n')
        .map(line => line.split('\t'))
        .map(([id, , role]) => [id, role]),
    );
  }

  /** Waits until a node reports these roles. It may learn of a change later than the node that got the request. */
  function hasRoles(index: number, expected: Record<string, string>): Promise<void> {
    let actualRoles: Record<string, string> = {};
    return eventually(
      () => `${addressAt(index)} knows ${JSON.stringify(expected)} and not ${JSON.stringify(actualRoles)}`,
      async () => {
        actualRoles = await roles(index);
        return isDeepStrictEqual(actualRoles, expected);
      },
    );
  }

  long.it(
    'init bootstraps a cluster of two waiting nodes, and a third node becomes a learner and then a voter',
    async () => {
      const nodes = await Promise.all(['1', '2', '3'].map((id, index) => serve(id, index)));
      await Promise.all(nodes.map(node => node.waitForOutput(/ waits for a cluster: add it to one/)));
      await raftline(
        'init',
        '--address',
        addressAt(0),
        '--nodes',
        `1=http://${addressAt(0)},2=http://${addressAt(1)}`,
      );
      await eventually('the cluster accepts writes', async () => {
        return (await run(['set', '/app/name', 'confer', '--address', addressAt(0)])).status === 0;
      });
      await raftline('add-learner', '--address', addressAt(0), '--node', `3=http://${addressAt(2)}`);
      await hasRoles(0, { 1: 'voter', 2: 'voter', 3: 'learner' });
      await raftline('change-membership', '--address', addressAt(1), '--members', '1,2,3');
      await hasRoles(0, { 1: 'voter', 2: 'voter', 3: 'voter' });
      expect(await raftline('get', '/app/name', '--address', addressAt(2))).to.equal('confer\n');
      // With three voters, the cluster tolerates the loss of any one.
      await programs[0]?.end();
      await eventually('the other nodes accept writes', async () => {
        return (await run(['set', '/app/name', 'raftline', '--address', addressAt(1)])).status === 0;
      });
      await raftline('remove-node', '1', '--address', addressAt(1));
      await hasRoles(1, { 2: 'voter', 3: 'voter' });
    },
  );

  long.it(
    'a node that listens on a new address logs how to update its address in the membership',
    async () => {
      const nodes = `n1=${addressAt(0)},n2=${addressAt(1)}`;
      await serve('n1', 0, '--nodes', nodes);
      const moved = await serve('n2', 1, '--nodes', nodes);
      await eventually(
        'the cluster accepts writes',
        async () => (await run(['set', '/a', '1', '--address', addressAt(0)])).status === 0,
      );
      await eventually('n2 logs the leader', () =>
        / n2 (leads|follows n1) \(term \d+\)\n/.test(moved.errors),
      );
      expect(moved.errors).to.not.contain('looks for it');
      await moved.end();
      const misplaced = await serve('n2', 2, '--nodes', nodes);
      const message = `n2 listens on ${addressAt(2)}, but its cluster knows it at ${addressAt(1)}`;
      await eventually(`the log contains: ${message}`, () => misplaced.errors.includes(message));
      const { out } = await run(['status', '--address', addressAt(2)]);
      expect(out).to.contain(`raftline add-learner --node n2=${addressAt(2)}`);
    },
  );

  long.it('add-learner with a wrong address changes nothing', async () => {
    await serve('1', 0, '--nodes', `1=${addressAt(0)}`);
    await eventually(
      'the node is the leader',
      async () => (await run(['set', '/a', '1', '--address', addressAt(0)])).status === 0,
    );
    const rejected = await run(['add-learner', '--address', addressAt(0), '--node', `2=${addressAt(4)}`]);
    expect(rejected.status).to.equal(3);
    expect(rejected.err).to.contain('NODE_UNREACHABLE').and.contain(addressAt(4));
    expect(await roles()).to.deep.equal({ 1: 'voter' });
    const unknown = await run(['change-membership', '--address', addressAt(0), '--members', '1,7']);
    expect(unknown.status).to.equal(2);
    expect(unknown.err).to.contain('UNKNOWN_NODE').and.contain('7');
  });

  long.it('serve --join adds two nodes as voters at the same time, and can be repeated', async () => {
    await serve('n1', 0, '--nodes', `n1=${addressAt(0)}`);
    await eventually(
      'the node is the leader',
      async () => (await run(['set', '/a', '1', '--address', addressAt(0)])).status === 0,
    );
    const joining = await Promise.all([
      serve('n2', 1, '--join', addressAt(0)),
      serve('n3', 2, '--join', `${addressAt(4)},${addressAt(0)}`),
    ]);
    await Promise.all(joining.map(program => program.waitForOutput(/is a voter now/)));
    await hasRoles(2, { n1: 'voter', n2: 'voter', n3: 'voter' });
    await joining[0]?.end();
    const restarted = await serve('n2', 1, '--join', addressAt(0), '--stop-with-stdin');
    await eventually('the node has rejoined', async () => {
      const status = JSON.parse(await raftline('status', '--json', '--address', addressAt(1)));
      return status.role === 'follower' || status.role === 'leader';
    });
    expect(await raftline('get', '/a', '--address', addressAt(1))).to.equal('1\n');
    restarted.child.stdin?.end();
    expect((await restarted.exit).status).to.equal(0);
  });

  long.it('serve --join contacts the members through --peer-proxy, even when it has to log in', async () => {
    await serve('n1', 0, '--nodes', `n1=${addressAt(0)}`);
    await eventually(
      'the node is the leader',
      async () => (await run(['set', '/a', '1', '--address', addressAt(0)])).status === 0,
    );
    const board = new Switchboard();
    await board.open();
    try {
      board.register('n2', addressAt(1));
      board.register('n3', addressAt(2));
      const second = await serve('n2', 1, '--join', addressAt(0), '--peer-proxy', board.proxyOf('n2'));
      await second.waitForOutput(
        /n2 cannot join yet, and tries again: .*the proxy responded with status 404/,
      );
      expect(await roles()).to.deep.equal({ n1: 'voter' });
      board.register('n1', addressAt(0));
      await second.waitForOutput(/n2 is a voter now/);
      const root = { op: 'set-user', user: 'root', hash: cheapHash('secret'), all: true };
      for (const request of [root, { op: 'access', on: true }])
        expect(await retryUntilFinal(LineClient.request, addressAt(0), request)).to.include({ ok: true });
      const flags = ['--join', addressAt(0), '--peer-proxy', board.proxyOf('n3')];
      const login = { RAFTLINE_USER: 'root', RAFTLINE_PASSWORD: 'secret' };
      await (await serveWith(login, 'n3', 2, ...flags)).waitForOutput(/n3 is a voter now/);
      const wrongLogin = { ...login, RAFTLINE_PASSWORD: 'wrong' };
      const rejected = await serveWith(wrongLogin, 'n4', 3, ...flags);
      expect((await rejected.exit).status).to.equal(2);
      expect(rejected.errors).to.contain('password');
    } finally {
      await Promise.all(programs.splice(0).map(program => program.end()));
      await board.close();
    }
  });

  long.it(
    'a member that has lost its data reports the loss at startup, and cannot --join again',
    async () => {
      await serve('n1', 0, '--nodes', `n1=${addressAt(0)}`);
      await eventually(
        'the node is the leader',
        async () => (await run(['set', '/a', '1', '--address', addressAt(0)])).status === 0,
      );
      await (await serve('n2', 1, '--join', addressAt(0))).waitForOutput(/is a voter now/);
      const third = await serve('n3', 2, '--join', addressAt(0));
      await third.waitForOutput(/is a voter now/);
      await third.end();
      rmSync(join(data, 'n3'), { recursive: true });
      const message = 'n3 has lost its data, and so its votes: run raftline remove-node n3';
      const waitingNode = await serve('n3', 2);
      await waitingNode.waitForOutput(new RegExp(message));
      await waitingNode.end();
      const nodeFlags = ['--id', 'n3', '--listen', addressAt(2), '--data', join(data, 'n3')];
      const restarted = new Program(['serve', ...nodeFlags, '--join', addressAt(0)]);
      programs.push(restarted);
      expect((await restarted.exit).status).to.equal(2);
      expect(restarted.errors).to.contain(message);
      expect(await roles()).to.deep.equal({ n1: 'voter', n2: 'voter', n3: 'voter' });
    },
  );

  long.it('serve --join does not add a removed node again, but add-learner does', async () => {
    await serve('n1', 0, '--nodes', `n1=${addressAt(0)}`);
    await eventually(
      'the node is the leader',
      async () => (await run(['set', '/a', '1', '--address', addressAt(0)])).status === 0,
    );
    const joined = await serve('n2', 1, '--join', addressAt(0));
    await joined.waitForOutput(/is a voter now/);
    await raftline('remove-node', 'n2', '--address', addressAt(0));
    await joined.waitForOutput(/n2 was removed from its cluster, and serves no requests/);
    expect(joined.output).not.to.include('waits for a cluster');
    expect((await run(['status', '--address', addressAt(1)])).out).to.match(/^n2 .* removed .* yes$/m);
    await joined.end();
    const nodeFlags = ['--id', 'n2', '--listen', addressAt(1), '--data', join(data, 'n2')];
    const restarted = new Program(['serve', ...nodeFlags, '--join', addressAt(0)]);
    programs.push(restarted);
    expect((await restarted.exit).status).to.equal(2);
    expect(restarted.errors).to.contain('n2 was removed from its cluster').and.contain('add-learner');
    expect(await roles()).to.deep.equal({ n1: 'voter' });
    const joiner = await serve('n2', 1);
    await joiner.waitForOutput(/n2 was removed/);
    await raftline('add-learner', '--address', addressAt(0), '--node', `n2=${addressAt(1)}`);
    await joiner.waitForOutput(/n2 is a member of a cluster now/);
    expect(await roles()).to.deep.equal({ n1: 'voter', n2: 'learner' });
    // A restarted learner resumes where it was.
    await eventually('the node has caught up', async () => {
      return (await run(['get', '/a', '--address', addressAt(1)])).out === '1\n';
    });
    await joiner.end();
    await (await serve('n2', 1, '--join', addressAt(0))).waitForOutput(/is a voter now/);
    await hasRoles(0, { n1: 'voter', n2: 'voter' });
  });

  long.it('serve --join exits with the reason when the cluster rejects the node', async () => {
    await serve('n1', 0, '--nodes', `n1=${addressAt(0)}`);
    await serve('m1', 1, '--nodes', `m1=${addressAt(1)}`);
    await eventually('both clusters accept writes', async () => {
      const done = await Promise.all(
        [0, 1].map(index => run(['set', '/a', '1', '--address', addressAt(index)])),
      );
      return done.every(({ status }) => status === 0);
    });
    await programs[1]?.end();
    const foreignNode = new Program([
      'serve',
      ...['--id', 'm1', '--listen', addressAt(1), '--data', join(data, 'm1'), '--join', addressAt(0)],
    ]);
    programs.push(foreignNode);
    expect((await foreignNode.exit).status).to.equal(2);
    expect(foreignNode.errors).to.contain('belongs to cluster').and.contain('keep this one');
    expect(await roles()).to.deep.equal({ n1: 'voter' });
  });
});
