import { expect } from 'chai';
import type { LabCluster } from '../../../lab/cluster/commands.ts';
import { outcomeOf } from '../../../lab/cluster/live.ts';
import { Session } from '../../../lab/cluster/session.ts';
import { Sandbox } from '../../../lab/web/sandbox/sandbox.ts';
import { indentedTransaction } from '../../shared/conformance/lines.ts';

describe('the nodes in a command of the lab', () => {
  let sandbox: Sandbox;
  const states = () => sandbox.nodes.map(({ state }) => state);

  beforeEach(() => {
    sandbox = new Sandbox({ stage: 4, size: 3, seed: 1 });
    sandbox.goTo(1_000);
  });

  it('leader stands for the id of the leader', async () => {
    expect(await sandbox.execute('partition n3,leader|n2')).to.equal('cut: n3,n1 | n2');
    expect(await sandbox.execute('kill leader')).to.equal('n1 is killed');
    expect(await sandbox.execute('pause leader')).to.include('no running node is the leader');
  });

  it('start without an id starts the nodes that are down, and leaves a paused one', async () => {
    await sandbox.execute('kill n1');
    await sandbox.execute('pause n2');
    expect(await sandbox.execute('start')).to.equal('n1 is started');
    expect(states()).to.deep.equal(['running', 'paused', 'running']);
    expect(await sandbox.execute('start')).to.equal('no node is down');
  });

  it('a command that does not apply to one node is still applied to the others', async () => {
    await sandbox.execute('kill n2');
    expect(await sandbox.execute('start n1 n2')).to.equal('n1 is already running\nn2 is started');
  });

  it('a misspelt id keeps a fault from all nodes', async () => {
    expect(await sandbox.execute('kill n1 n9')).to.include('unknown node "n9"');
    expect(states()).to.deep.equal(['running', 'running', 'running']);
  });
});

describe("indented lines at the lab's prompt", () => {
  it('an inner line of an indented request is rejected, and a line after a valid command is not', async () => {
    const node = { id: 'n1', state: 'running', request: async () => 'sent' };
    const cluster = { ids: ['n1'], nodes: [node], node: () => node };
    const session = new Session(cluster as unknown as LabCluster);
    const inner = indentedTransaction('/a').slice(1, -1);
    for (const first of ['{', '@n1 {', 'txn {']) {
      await session.execute(first);
      for (const line of inner) expect(await session.execute(line), line).to.include('jq -c');
      for (const line of ['set /a ,', '  get /a']) expect(await session.execute(line)).to.equal('n1  sent');
    }
  });
});

describe("help at the lab's prompt", () => {
  const externalLines: string[] = [];
  let session: Session;

  before(() => {
    session = new Session(new Sandbox({ stage: 2, size: 1, seed: 1 }), {
      externalCommands: {
        names: ['watch'],
        run: async line => void externalLines.push(line),
        interrupt: () => false,
      },
    });
  });

  it('help COMMAND and COMMAND --help describe only that command', async () => {
    for (const name of ['set', 'get', 'kill', 'partition', 'use', 'quit']) {
      const text = await session.execute(`help ${name}`);
      expect(text)
        .to.match(new RegExp(`^ *${name} `))
        .and.not.include('restart');
      for (const line of [`${name} --help`, `${name} n1 --help`, `@n1 ${name} --help`])
        expect(await session.execute(line), line).to.equal(text);
    }
    expect(session.hasQuit).to.equal(false);
  });

  it('a name that is a command for both keys and nodes has both descriptions', async () => {
    expect(await session.execute('help remove'))
      .to.include('remove KEY')
      .and.include('remove n3');
  });

  it('a command of the CLI prints its own help', async () => {
    await session.execute('help watch');
    expect(externalLines).to.deep.equal(['watch --help']);
  });

  it('help for a misspelt command suggests the right one', async () => {
    expect(await session.execute('help partiton')).to.include('did you mean partition?');
  });
});

describe('a request during a partition', () => {
  /** Executes a line while one of three nodes is isolated. Each node replies with the name of the operation. */
  function execute(line: string, isolated: string, showsBothSides = true): Promise<string> {
    const ids = ['n1', 'n2', 'n3'];
    const nodes = ids.map(id => ({
      id,
      state: 'running',
      request: async (json: string) => JSON.parse(json).op,
    }));
    const cuts = ids
      .filter(id => id !== isolated)
      .flatMap(id => [
        [id, isolated],
        [isolated, id],
      ]);
    const cluster = { ids, nodes, cuts, node: (id: string) => nodes[ids.indexOf(id)] };
    return new Session(cluster as unknown as LabCluster, { showsBothSides }).execute(line);
  }

  it('a read that goes to the minority goes to the majority too', async () => {
    expect(await execute('get /a', 'n1')).to.match(/^n1 {2}get\n.*minority.*\nn2 {2}get$/);
  });

  it('the page names the outcome on each side', () => {
    const minority = 'n1  {"ok":false,"error":{"code":"NO_LEADER"}}';
    expect(outcomeOf(minority)).to.equal('NO_LEADER');
    expect(outcomeOf(`${minority}\nThe majority replies:\nn3  {"ok":true}`)).to.equal(
      'NO_LEADER at n1, done at n3',
    );
  });

  it('a write that goes to the minority is not repeated, but says how to reach the majority', async () => {
    expect(await execute('set /a 1', 'n1')).to.match(/^n1 {2}set\n.*majority: @n2 set \/a 1$/);
  });

  it('there is one reply if the request goes to the majority, names its node, or comes from a script', async () => {
    expect(await execute('get /a', 'n3')).to.equal('n1  get');
    expect(await execute('@n1 get /a', 'n1')).to.equal('n1  get');
    expect(await execute('get /a', 'n1', false)).to.equal('n1  get');
  });
});
