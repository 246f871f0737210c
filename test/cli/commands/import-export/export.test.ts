import { readFileSync, writeFileSync } from 'node:fs';
import { expect } from 'chai';
import { runProgram } from '../../../../cli/main.ts';
import type { RunningNode } from '../../../../server/node/options.ts';
import { LineClient } from '../../../../tools/shared/line-client.ts';
import { long } from '../../../shared/long.ts';
import { startNode } from '../../../shared/nodes.ts';
import { runInProcess } from '../../../shared/program.ts';
import { simulated, simulation } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { VirtualProcess } from '../../../shared/virtual-process.ts';

const KEYS: readonly (readonly [key: string, value: string])[] = [
  ['/app/db', 'pg'],
  ['/app/ä', 'ü\u2028\u2029'],
  ['/app/\u{1f600}', '{"json":"in \\"quotes\\""}'],
  ['__proto__', 'no prototype'],
  ['/line\nbreak', 'a\r\nb\u0000'],
];

describe(
  'raftline export and import',
  simulated(() => {
    let node: RunningNode;
    let address: string[];

    beforeEach(async () => {
      node = await startNode(0);
      address = ['--address', node.address];
    });
    afterEach(() => node.close());

    async function fill(keys: readonly (readonly [string, string])[]): Promise<void> {
      const client = await LineClient.connect(node.address);
      for (const [key, value] of keys)
        expect((await client.request({ op: 'set', key, value })).ok).to.equal(true);
      await client.close();
    }

    it('an export that fails leaves no listener on standard output', async () => {
      await fill(KEYS);
      let pipeCount: number | undefined;
      const { exit } = new VirtualProcess(async () => {
        // Stage 0 keeps no history.
        const status = await runProgram(['export', '--rev', '1', ...address], {});
        pipeCount = process.stdout.listenerCount('unpipe');
        return status;
      }, {});
      expect((await exit).status).to.not.equal(0);
      expect(pipeCount).to.equal(0);
    });

    it('importing an export restores every key and value exactly', async () => {
      await fill(KEYS);
      const { status, out, err } = await runInProcess(['export', ...address]);
      expect({ status, err }).to.deep.equal({ status: 0, err: '' });
      const lines = out.trimEnd().split('\n');
      expect(lines).to.have.length(KEYS.length);
      const before = await runInProcess(['list', '--values', ...address]);
      await runInProcess(['remove', '', '--prefix', '--yes', ...address]);
      const imported = await runInProcess(['import', ...address], {}, out);
      expect(imported).to.deep.equal({ status: 0, out: '5 keys imported\n', err: '' });
      expect(await runInProcess(['list', '--values', ...address])).to.deep.equal(before);
    });

    it('export --base64 prints the bytes of each value, in a form that import rejects', async () => {
      const prefix = 'data:application/octet-stream;base64,';
      await fill([
        ['/binary', `${prefix}AP+A`],
        ['/empty', ''],
        ['/not a data URL', `${prefix}?`],
        ['/text', 'ü'],
      ]);
      const { out } = await runInProcess(['export', '--base64', ...address]);
      expect(
        out
          .trimEnd()
          .split('\n')
          .map(line => JSON.parse(line)),
      ).to.deep.equal([
        { key: '/binary', base64: 'AP+A' },
        { key: '/empty', base64: '' },
        { key: '/not a data URL', base64: btoa(`${prefix}?`) },
        { key: '/text', base64: 'w7w=' },
      ]);
      expect(await runInProcess(['import', ...address], {}, out)).to.include({ status: 2, out: '' });
    });

    it('import --json prints its counts as JSON, and --json does not change the output of export', async () => {
      await fill(KEYS);
      const { status, out } = await runInProcess(['export', '--json', ...address]);
      expect(status).to.equal(0);
      expect(out).to.equal((await runInProcess(['export', ...address])).out);
      const imported = await runInProcess(['import', '--json', ...address], {}, out);
      const reply = '{"imported":0,"unchanged":5,"removed":0}\n';
      expect(imported).to.deep.equal({ status: 0, out: reply, err: '' });
    });

    long.it('export filters by prefix, and import accepts CRLF line endings and empty lines', async () => {
      const manyEntries = Array.from(
        { length: 2_500 },
        (_, index) => [`/many/${index}`, `${index}`] as const,
      );
      const input = `\r\n${manyEntries.map(([key, value]) => JSON.stringify({ key, value, mod: 7 })).join('\r\n')}\n\n`;
      expect(await runInProcess(['import', ...address], {}, input)).to.include({
        status: 0,
        out: '2,500 keys imported\n',
      });
      await fill([['/other', 'x']]);
      const { out } = await runInProcess(['export', '/many/', ...address]);
      expect(out.trimEnd().split('\n')).to.have.length(2_500);
    });

    it('export --as rewrites the key prefix, and joins it to each key with a single slash', async () => {
      await fill([
        ['/staging/db', 'pg'],
        ['/staging-old/db', 'x'],
      ]);
      for (const [from, to, lines] of [
        ['/staging/', '/production/', '{"key":"/production/db","value":"pg"}\n'],
        ['/staging', '/production', '{"key":"/production/db","value":"pg"}\n'],
        ['/staging/', '', '{"key":"db","value":"pg"}\n'],
        ['/staging/d', '/copy/', ''],
        ['/staging-', '/new-', '{"key":"/new-old/db","value":"x"}\n'],
      ] as const)
        expect((await runInProcess(['export', from, '--as', to, ...address])).out).to.equal(lines);
      const rejected = await runInProcess([
        'export',
        '/staging/',
        '--as',
        '/x/',
        '--to',
        'folder',
        ...address,
      ]);
      expect(rejected).to.include({ status: 2, out: '' });
    });

    long.it('an invalid line fails the import with its line number, and nothing is written', async () => {
      const validLine = (index: number) => JSON.stringify({ key: `/k/${index}`, value: 'v' });
      const cases: readonly (readonly [input: string | Buffer, words: RegExp])[] = [
        [`${validLine(1)}\n{"key":"/x",\n${validLine(2)}\n`, /line 2 is not JSON/],
        [`${validLine(1)}\n\nnull\n${validLine(2)}\n`, /line 3 is not a JSON object: null/],
        [`${validLine(1)}\n{"key":"/x"}\n`, /line 2 is not an object with "key" and "value"/],
        [`${validLine(1)}\n{"key":"","value":""}\n`, /line 2: .*BAD_REQUEST/],
        [
          Buffer.concat([Buffer.from(`${validLine(1)}\n`), Buffer.from([0x22, 0xff, 0x0a])]),
          /has bytes that are not UTF-8/,
        ],
        [`${validLine(1)}\n{"key":"/x","value":"${'x'.repeat(4_200_000)}"}\n`, /line 2, is longer than/],
        [`${validLine(1)}\n{"key":"/x","value":"${'x'.repeat(1_100_000)}"}\n`, /requires stage 4/],
      ];
      for (const [input, message] of cases) {
        const { status, out, err } = await runInProcess(['import', ...address], {}, input);
        expect(status, err).to.equal(2);
        expect(out).to.equal('');
        expect(err)
          .to.match(message)
          .and.to.match(/^raftline: import.*nothing was written\n$/);
      }
      expect((await runInProcess(['list', ...address])).out).to.equal('');
    });

    long.it('--progress reports how many keys were read and imported', async () => {
      const input = Array.from({ length: 1_000 }, (_, index) => `{"key":"/k/${index}","value":"v"}\n`).join(
        '',
      );
      // Progress is reported every 250 ms, so a fast import would report nothing.
      simulation().network.delay('cli', 'n1', 300);
      const { status, err } = await runInProcess(['import', '--progress', ...address], {}, input);
      simulation().network.delay('cli', 'n1', 0);
      expect(status).to.equal(0);
      expect(err).to.match(/^([\d,]+ keys? read\n)*([\d,]+ of 1,000 keys imported\n)+$/);
    });

    it('export exits with 3 if no node is reachable', async () => {
      const { status, err } = await runInProcess(['export', '--address', '127.0.0.1:1']);
      expect(status).to.equal(3);
      expect(err).to.include('127.0.0.1:1');
    });
  }),
);

describe(
  'raftline export --from a backup',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });

    long.it(
      'exporting from a backup gives the same output as exporting from the cluster, and contacts no node',
      async () => {
        const client = cluster.client();
        for (const [key, value] of KEYS) await client.set(key, value);
        await client.set('/app/leased', 'x', { ttl: 600 });
        await client.close();
        const backup = cluster.path('all.ndjson.gz');
        expect(await runInProcess(['backup', backup, '--address', cluster.address('n1')])).to.include({
          status: 0,
        });
        const env = { RAFTLINE_ADDRESS: 'none.invalid:1', RAFTLINE_USER: 'me' };
        for (const args of [[], ['/app/'], ['--leased'], ['/none/']]) {
          const expected = await runInProcess(['export', ...args, '--address', cluster.address('n1')]);
          expect(expected.status).to.equal(0);
          expect(await runInProcess(['export', ...args, '--from', backup], env)).to.deep.equal(expected);
        }
        const files = await runInProcess(
          ['export', '/app/', '--from', backup, '--to', cluster.path('app')],
          env,
        );
        expect(files).to.include({ status: 0, out: '3 files written\n' });
        expect(readFileSync(cluster.path('app/db'), 'utf8')).to.equal('pg');
        writeFileSync(backup, readFileSync(backup).subarray(0, 200));
        const corrupt = await runInProcess(['export', '--from', '-'], env, readFileSync(backup));
        expect(corrupt).to.include({ status: 2, out: '' });
        expect(corrupt.err).to.include('export: standard input is a corrupt gzip file');
      },
    );
  }),
);
