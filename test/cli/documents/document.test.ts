import { expect } from 'chai';
import { parse as parseYaml } from 'yaml';
import { planDocument } from '../../../cli/documents/document-edit.ts';
import { documentOf, readDocument } from '../../../cli/documents/prefix-document.ts';
import { parseSettings } from '../../../cli/formats/settings.ts';
import type { Client } from '../../../client/client.ts';
import { KEPT_VALUE } from '../../../config/document/sensitive.ts';
import { ANY_SHAPE } from '../../../config/document/shape.ts';
import { Rng } from '../../../sim/core/rng.ts';
import { encodeBinaryValue } from '../../../src/wire/binary-value.ts';
import type { RaftlineError } from '../../../src/wire/errors.ts';
import { long, slow } from '../../shared/long.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

const LOGO = encodeBinaryValue(Buffer.of(0xff, 0));

describe('the text of a document', () => {
  const PIECES = [
    ...[
      'a',
      'я',
      '😀',
      ' ',
      '\n',
      '\r',
      '\t',
      '\0',
      '\u0085',
      '\u00a0',
      '\u200b',
      '\u2028',
      '\ufeff',
      '\uffff',
    ],
    ...[
      '---',
      '...',
      '<<',
      '~',
      'null',
      'no',
      'true',
      '007',
      '1.10',
      '1e999',
      '0x1',
      '{}',
      '[1.0]',
      '[ ]',
      '/',
    ],
    ...[
      '[{"2":null,"1":{},"":["no"]}]',
      '[{"a":1,"a":2}]',
      '{"a":1}',
      '__proto__',
      ...'-:#?&*!|>%@`,"\'\\[{=',
    ],
  ];

  async function checkSeeds(first: number, last: number): Promise<void> {
    for (let seed = first; seed <= last; seed += 1) {
      const rng = new Rng(seed);
      const randomText = () => Array.from({ length: rng.between(0, 4) }, () => rng.pick(PIECES)).join('');
      const paths = Array.from({ length: 5 }, () => `${rng.pick(['', 'a/', '\udcff'])}${randomText()}`);
      const values = new Map(paths.filter(path => /^[^/]/.test(path)).map(path => [path, randomText()]));
      const entries = [...values].map(([path, value]) => ({ key: `/p/${path}`, value }));
      const texts: string[] = [];
      for (const format of ['yaml', 'json'] as const) {
        const { text } = await documentOf('/p/', entries, {
          format,
          shape: ANY_SHAPE,
          isMasked: () => false,
        });
        const options = { editedAs: format, prunes: true, readStored: async () => values, warn() {} };
        expect(await parseSettings(text, format, options), `seed ${seed}`).to.deep.equal(values);
        texts.push(text);
      }
      for (const version of ['1.1', '1.2'] as const)
        expect(parseYaml(texts[0] ?? '', { version }), `seed ${seed}`).to.deep.equal(
          JSON.parse(texts[1] ?? ''),
        );
    }
  }

  slow.it('gives back any keys and values, and means the same in YAML 1.1, YAML 1.2 and JSON', () =>
    checkSeeds(1, 8),
  );
  long.it('gives back the keys and values of many more seeds', () => checkSeeds(9, 400));
});

describe(
  'a prefix as a document',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let client: Client;

    beforeEach(async () => {
      client = cluster.client();
      await client.setPolicy('/p/', { sensitive: ['*/password'] });
      const values = {
        'db/password': 'hunter2',
        'db/port': '5432',
        logo: LOGO,
        ratios: '[1.0,"no"]',
        тип: '007',
      };
      for (const [path, value] of Object.entries(values)) await client.set(`/p/${path}`, value);
      await client.set('/p/lock', 'me', { ttl: 600 });
      await client.set('/p//odd', '1');
    });

    slow.it('export --format prints it with masks, and says which keys it leaves out', async () => {
      await client.set('/p2/other', '1');
      const { status, out, err } = await cluster.run('export', '/p', '--format', 'yaml');
      expect([status, out]).to.deep.equal([
        0,
        `db:\n  password: ${KEPT_VALUE}\n  port: 5432\nlogo: !!binary /wA=\nratios:\n  - 1.0\n  - "no"\nтип: "007"\n`,
      ]);
      expect(err).to.match(/lease, such as \/p\/lock\n.*such as \/p\/\/odd\n.*1 value masked/);
      const revealed = await cluster.run('export', '/p/db/', '--format', 'json', '--reveal');
      expect(revealed).to.include({ out: '{\n  "password": "hunter2",\n  "port": 5432\n}\n', err: '' });
    });

    slow.it('export --format reads an earlier revision or a backup like the present', async () => {
      const args = ['export', '/p/', '--format', 'json'];
      const expected = await cluster.run(...args);
      await cluster.run('backup', cluster.path('all.ndjson'));
      const { rev } = await client.set('/p/db/port', '1');
      expect(await cluster.run(...args, '--rev', String(rev - 1))).to.deep.equal(expected);
      expect(await cluster.run(...args, '--from', cluster.path('all.ndjson'))).to.deep.equal(expected);
    });

    it('export --format rejects other formats and outputs, and warns of a document that looks like an export', async () => {
      for (const flags of [['toml'], ['yaml', '--leased'], ['yaml', '--to', cluster.path('out')]])
        expect(await cluster.run('export', '/p/', '--format', ...flags)).to.include({ status: 2, out: '' });
      for (const name of ['key', 'value']) await client.set(`/q/${name}`, 'x');
      expect((await cluster.run('export', '/q/', '--format', 'json')).err).to.include('with --format json');
    });

    slow.it('the plan of an edited text leaves masked, leased and unnamed keys alone', async () => {
      const document = await readDocument(client, '/p', { format: 'yaml' });
      await client.set('/p/lock', 'you', { ttl: 600 });
      const { plan } = await planDocument(client, document, document.text.replace('port:', 'size:'));
      expect(plan.differences.map(({ type, path }) => `${type} ${path}`)).to.deep.equal([
        'removed db/port',
        'added db/size',
      ]);
    });

    slow.it(
      'a text is rejected if it is invalid or empty, moves a mask, sets a leased key, or is outdated',
      async () => {
        const document = await readDocument(client, '/p/', { format: 'yaml' });
        const failureFor = (text: string) => failureOf<RaftlineError>(planDocument(client, document, text));
        for (const [text, reason] of [
          ['a: [', 'cannot be read as yaml'],
          [document.text.replace('shown)', 'shown)x'), 'contains a mask'],
          ['# nothing', 'is empty'],
          [document.text.replace('password:', 'secret:'), '"/p/db/secret" is masked'],
          [`${document.text}lock: mine`, '"/p/lock" has a lease'],
        ] as const)
          expect((await failureFor(text)).message).to.include(reason);
        await client.remove('/p/logo');
        expect(await failureFor(document.text)).to.include({ code: 'CONFLICT' });
      },
    );
  }),
);
