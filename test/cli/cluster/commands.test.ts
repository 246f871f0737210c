import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import type { RunningNode } from '../../../src/node/options.ts';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { startNode } from '../../shared/nodes.ts';
import { raftline as run } from '../../shared/program.ts';

describe('managing a cluster from the command line', function () {
  this.timeout(60_000);
  let data: string;
  let nodes: RunningNode[] = [];
  const address = (index: number) => nodes[index]?.address ?? '';

  beforeEach(async () => {
    data = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    nodes = await Promise.all(['a', 'b'].map(id => startNode(6, { id, data: join(data, id) })));
  });
  afterEach(async () => {
    await Promise.all(nodes.map(node => node.close()));
    rmSync(data, { recursive: true, force: true });
  });

  it('the commands init, members and transfer-leader manage a cluster', async () => {
    const list = `a=${address(0)},b=http://${address(1)}`;
    const init = () => run(['init', '--address', address(1), '--nodes', list]);
    let result = await init();
    // On a busy machine a node may time out. The command is idempotent, so retry it.
    await eventually('init reaches all nodes', async () => {
      if (result.err.includes('NODE_UNREACHABLE')) result = await init();
      return !result.err.includes('NODE_UNREACHABLE');
    });
    expect(result).to.include({ status: 0, out: `a\t${address(0)}\tvoter\nb\t${address(1)}\tvoter\n` });
    expect(await run(['members', '--address', address(0)])).to.include({ status: 0, out: result.out });
    for (const to of ['a', 'b', 'a']) {
      await eventually(`${to} leads`, async () => {
        const { status, out } = await run(['transfer-leader', to, '--address', address(1)]);
        return status === 0 && out === `${to} at ${address(to === 'a' ? 0 : 1)} leads\n`;
      });
    }
    const secondInit = await run(['init', '--address', address(0), '--nodes', list]);
    expect(secondInit.status).to.equal(1);
    expect(secondInit.err).to.contain('ALREADY_INITIALISED');
  });

  long.it('init rejects an invalid node list with the reason', async () => {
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
});
