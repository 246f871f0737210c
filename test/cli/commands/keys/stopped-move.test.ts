import { expect } from 'chai';
import { long } from '../../../shared/long.ts';
import { Program } from '../../../shared/program.ts';
import { collect } from '../../../shared/scripted-server.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

const KEY_COUNT = 100;
/** With such values, the keys need about ten revisions. */
const VALUE = 'v'.repeat(100_000);

describe('a move in batches', () => {
  const cluster = TestCluster.forEachTest({ nodes: 1 });

  long.it('says that a signal has stopped it, and a second run completes it', async () => {
    const client = cluster.client();
    const countKeys = async (prefix: string) => (await collect(client.list(prefix))).length;
    await Promise.all(Array.from({ length: KEY_COUNT }, (_, n) => client.set(`/old/${n}`, VALUE)));
    const { rev } = await client.ping();
    const args = ['move', '/old/', '/new/'];
    const program = new Program([...args, '--address', cluster.addresses.join(',')]);
    // The node runs in this process, so the move cannot get far ahead of the watch.
    for await (const _ of client.watch('/new/', { from: rev + 1 })) break;
    program.kill('SIGTERM');
    const stopped = await program.finish();
    expect(stopped).to.include({ status: 143, out: '' });
    const [, confirmed] =
      /^raftline: move: stopped after (\d+) keys.*; run it again for the rest\n$/.exec(stopped.err) ??
      expect.fail(`no report of the stop in "${stopped.err}"`);
    expect(await countKeys('/new/')).to.be.within(Number(confirmed), KEY_COUNT - 1);
    expect(await cluster.run(...args)).to.include({ status: 0, err: '' });
    expect({ old: await countKeys('/old/'), new: await countKeys('/new/') }).to.deep.equal({
      old: 0,
      new: KEY_COUNT,
    });
  });
});
