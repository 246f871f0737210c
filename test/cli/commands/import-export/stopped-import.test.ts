import { expect } from 'chai';
import { long } from '../../../shared/long.ts';
import { Program } from '../../../shared/program.ts';
import { collect } from '../../../shared/scripted-server.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

const KEY_COUNT = 2_021;
/** With such values, the keys do not fit in one revision. */
const VALUE = 'v'.repeat(2_000);

describe('an import in batches', () => {
  const cluster = TestCluster.forEachTest({ nodes: 1 });

  for (const [signal, status] of [
    ['SIGTERM', 143],
    ['SIGINT', 130],
  ] as const)
    long.it(`says that ${signal} has stopped it, and a second run completes it`, async () => {
      const lines = Array.from({ length: KEY_COUNT }, (_, n) =>
        JSON.stringify({ key: `/p/${n}`, value: VALUE }),
      );
      const args = ['import', cluster.write('keys.ndjson', lines.join('\n'))];
      const client = cluster.client();
      const countKeys = async () => (await collect(client.list('/p/'))).length;
      const { rev } = await client.ping();
      const program = new Program([...args, '--address', cluster.addresses.join(',')]);
      // The node runs in this process, so the import cannot get far ahead of the watch.
      for await (const _ of client.watch('/p/', { from: rev + 1 })) break;
      program.kill(signal);
      const stopped = await program.finish();
      expect(stopped).to.include({ status, out: '' });
      const [, confirmed = ''] =
        /^raftline: import: stopped after ([\d,]+) keys imported.*; to complete it, run the import again\n$/.exec(
          stopped.err,
        ) ?? expect.fail(stopped.err);
      expect(await countKeys()).to.be.within(Number(confirmed.replace(',', '')), KEY_COUNT - 1);
      expect(await cluster.run(...args)).to.include({ status: 0, err: '' });
      expect(await countKeys()).to.equal(KEY_COUNT);
    });
});
