import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { expect } from 'chai';
import { Switchboard } from '../../../../lab/cluster/switchboard.ts';
import { freeAddresses } from '../../../../tools/shared/free-ports.ts';
import { LineClient } from '../../../../tools/shared/line-client.ts';
import { eventually } from '../../../shared/cluster.ts';
import { long } from '../../../shared/long.ts';
import { cheapHash } from '../../../shared/passwords.ts';
import { Program, runInProcess } from '../../../shared/program.ts';

/** n1 starts alone and is elected at once. With this timeout, it then stays the leader however busy the machine is. */
const PINNED_LEADER = ['--election-timeout', '600000'];

const run = (args: readonly string[]) => runInProcess([...args, '--timeout', '60s']);

describe('raftline serve in a cluster that changes', function () {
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
    const program = new Program(['serve', ...nodeFlags, ...PINNED_LEADER, ...flags], 'pipe', env);
    programs.push(program);
    await program.waitForOutput(/ listens on /);
    return program;
  }

  /** Runs a command that must succeed, and returns its output. */
  async function raftline(...args: string[]): Promise<string> {
    const { status, out, err } = await run(args);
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
    'a node that listens on a new address logs how to update its address in the membership',
    async () => {
      await serve('n1', 0, '--nodes', `n1=${addressAt(0)}`);
      const moved = await serve('n2', 1, '--join', addressAt(0));
      await moved.waitForOutput(/is a voter now/);
      await raftline('set', '/a', '1', '--address', addressAt(0));
      await eventually('n2 logs the leader', () => / n2 follows n1 \(term \d+\)\n/.test(moved.errors));
      expect(moved.errors).to.not.contain('looks for it');
      await moved.end();
      const misplaced = await serve('n2', 2);
      const message = `n2 listens on ${addressAt(2)}, but its address in the cluster is ${addressAt(1)}`;
      await eventually(`the log contains: ${message}`, () => misplaced.errors.includes(message));
      const { out } = await run(['status', '--address', addressAt(2)]);
      expect(out).to.contain(`raftline add-learner --node n2=${addressAt(2)}`);
    },
  );

  long.it('serve --join adds two nodes as voters at the same time, and can be repeated', async () => {
    await serve('n1', 0, '--nodes', `n1=${addressAt(0)}`);
    await raftline('set', '/a', '1', '--address', addressAt(0));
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

  long.it('serve --join exits on a copy of the data directory of a member that still runs', async () => {
    await serve('n1', 0, '--nodes', `n1=${addressAt(0)}`);
    await (await serve('n2', 1, '--join', addressAt(0))).waitForOutput(/is a voter now/);
    cpSync(join(data, 'n2'), join(data, 'copy'), { recursive: true });
    const copyFlags = ['--listen', addressAt(2), '--data', join(data, 'copy'), '--join', addressAt(0)];
    const copy = new Program(['serve', '--id', 'n2', ...copyFlags, ...PINNED_LEADER]);
    programs.push(copy);
    expect((await copy.exit).status).to.equal(2);
    expect(copy.errors).to.include(`n2 still runs at ${addressAt(1)}`);
    await raftline('set', '/a', '1', '--address', addressAt(1));
    expect(await raftline('members', '--address', addressAt(0))).to.include(`n2\t${addressAt(1)}`);
  });

  long.it('serve --join moves a member whose former address is vacant, or leads to itself', async () => {
    await serve('n1', 0, '--nodes', `n1=${addressAt(0)}`);
    let node = await serve('n2', 1, '--join', addressAt(0));
    await node.waitForOutput(/is a voter now/);
    const alias = addressAt(2).replace('127.0.0.1', 'localhost');
    for (const address of [addressAt(2), alias]) {
      await node.end();
      node = await serve('n2', 2, '--join', addressAt(0), '--advertise', address);
      await node.waitForOutput(new RegExp(`has the address ${RegExp.escape(address)} now`));
    }
  });

  long.it('serve --join contacts the members through --peer-proxy, even when it has to log in', async () => {
    await serve('n1', 0, '--nodes', `n1=${addressAt(0)}`);
    await raftline('set', '/a', '1', '--address', addressAt(0));
    const board = new Switchboard();
    await board.open();
    try {
      await board.register('n2', addressAt(1));
      await board.register('n3', addressAt(2));
      const second = await serve('n2', 1, '--join', addressAt(0), '--peer-proxy', board.proxyOf('n2'));
      await second.waitForOutput(/n2 cannot join yet, and will retry: .*the proxy responded with status 404/);
      expect(await roles()).to.deep.equal({ n1: 'voter' });
      await board.register('n1', addressAt(0));
      await second.waitForOutput(/n2 is a voter now/);
      const root = { op: 'set-user', user: 'root', hash: cheapHash('secret'), all: true };
      for (const request of [root, { op: 'access', on: true }])
        expect(await LineClient.request(addressAt(0), request)).to.include({ ok: true });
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
      await raftline('set', '/a', '1', '--address', addressAt(0));
      await (await serve('n2', 1, '--join', addressAt(0))).waitForOutput(/is a voter now/);
      const third = await serve('n3', 2, '--join', addressAt(0));
      await third.waitForOutput(/is a voter now/);
      await third.end();
      rmSync(join(data, 'n3'), { recursive: true });
      const message =
        'n3 has lost its data, and must not vote: to let it rejoin, run raftline remove-node n3';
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
    await raftline('set', '/a', '1', '--address', addressAt(0));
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
    for (const index of [0, 1]) await raftline('set', '/a', '1', '--address', addressAt(index));
    await programs[1]?.end();
    const foreignNode = new Program([
      'serve',
      ...['--id', 'm1', '--listen', addressAt(1), '--data', join(data, 'm1'), '--join', addressAt(0)],
    ]);
    programs.push(foreignNode);
    expect((await foreignNode.exit).status).to.equal(2);
    expect(foreignNode.errors).to.contain('belongs to cluster').and.contain('keep its current one');
    expect(await roles()).to.deep.equal({ n1: 'voter' });
  });
});
