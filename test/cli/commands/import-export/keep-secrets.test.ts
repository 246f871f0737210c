import { expect } from 'chai';
import { long, slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

type Item = Record<string, string | number>;

const FORMATS = {
  yaml: (db: Item[]) => `db: ${JSON.stringify(db)}`,
  properties: (db: Item[]) =>
    db
      .flatMap((item, index) => Object.entries(item).map(([name, text]) => `db[${index}].${name}=${text}\n`))
      .join(''),
};
const [WRITER, READER] = [
  { host: 'pg', user: 'writer' },
  { host: 'pg', user: 'reader' },
];
const [MAIN, PARTNER] = [
  { type: 'postgres', host: 'main' },
  { type: 'postgres', host: 'partner' },
];
const [A, B] = [{ name: 'a' }, { name: 'b' }];

/**
 * The stored items have the passwords p0, p1 and so on. The last column has those of the file's items. An import that
 * would drop one while an item has none is refused.
 */
const CASES: [string, Item[], Item[], string[]][] = [
  ['an unchanged list keeps its secrets', [WRITER, READER], [WRITER, READER], ['p0', 'p1']],
  ['an unchanged list of equal items keeps its secrets', [A, A], [A, A], ['p0', 'p1']],
  ['secrets follow reordered items', [WRITER, READER], [READER, WRITER], ['p1', 'p0']],
  ['an added item gets no secret', [MAIN], [PARTNER, MAIN], ['', 'p0']],
  ['an item keeps its secret if an earlier one is removed', [A, B], [B], ['p1']],
  [
    'an item with a shared label gets no secret of a removed one',
    [WRITER, READER],
    [{ host: 'pg' }, WRITER],
    ['', 'p0'],
  ],
  ['a changed item in a shortened list gets no secret', [WRITER, READER], [{ host: 'pg' }], ['']],
  ['an item that gets a name keeps its secret', [WRITER, B], [B, { ...A, ...WRITER }], ['p1', 'p0']],
  ['a changed item is matched by its name', [A, B], [{ host: 'x', ...B }, A], ['p1', 'p0']],
  [
    'a changed item without a name is matched by its first string',
    [{ pool: 1, url: 'u', mode: 'r' }],
    [{ pool: 2, url: 'u', mode: 'w' }],
    ['p0'],
  ],
];
/** In properties, the first item counts as edited. */
const YAML_CASES: typeof CASES = [
  ['an item gets no secret of the named one that it replaces', [A], [B], ['']],
  ['neither copy of a duplicated item gets its secret', [A], [A, A], ['', '']],
];

describe(
  'the stored secrets in an import',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    beforeEach(() => cluster.client().setPolicy('/p/', { sensitive: ['*password'] }));

    const stored = async (path: string) => (await cluster.client().get(`/p/${path}`)).value;
    const withPasswords = (items: Item[]) => items.map((item, index) => ({ ...item, password: `p${index}` }));
    const withBlanks = (items: Item[]) => items.map(item => ({ ...item, password: '' }));
    async function importText(format: string, text: string, ...flags: string[]) {
      const file = cluster.write(`app.${format}`, text);
      const { status, err } = await cluster.run('import', file, '--prefix=/p/', '--quiet', ...flags);
      expect(status, err).to.equal(0);
      return err;
    }

    for (const [blank, text, ...flags] of [
      ['an empty string', 'db: {password: ""}'],
      ['a null', 'db: {password: null}'],
      ['a name without a value', 'db:\n  password:'],
      ['a null above it', 'db: null'],
      ['a name without a value above it', 'db:'],
      ['--prune', 'size: 1', '--prune'],
    ] as const)
      slow.it(`a secret outlasts ${blank}, with a note that names it`, async () => {
        await importText('yaml', 'db: {host: pg, password: "1234"}');
        const file = cluster.write('app.yaml', text);
        expect(await cluster.run('import', file, '--prefix=/p/', ...flags)).to.include({
          status: 0,
          err: 'raftline: import: the stored secret stays in "/p/db/password"\n',
        });
        const { out } = await cluster.run('export', '/p/', '--format=json', '--reveal');
        expect(JSON.parse(out).db).to.include({ password: '1234' });
      });

    for (const [form, key, value] of [
      ['keys', '/p/db/password', 'hunter2'],
      ['a JSON object', '/p/db', '{"password":"hunter2"}'],
    ] as const)
      slow.it(
        `a value cannot replace a section of ${form} with a secret, until that is removed`,
        async () => {
          const { rev } = await cluster.client().set(key, value);
          const file = cluster.write('app.yaml', 'size: 1\ndb: none');
          const { status, err } = await cluster.run('import', file, '--prefix=/p/');
          expect(err).to.match(/section that has the secret "\/p\/db\/password".*raftline remove/);
          expect({ status, rev: (await cluster.client().ping()).rev }).to.deep.equal({ status: 2, rev });
          await cluster.client().remove(key);
          await importText('yaml', 'db: none');
          expect(await stored('db')).to.equal('none');
        },
      );

    slow.it('the JSON lines of an export replace a secret without a warning', async () => {
      await cluster.client().set('/p/password', 'new');
      expect(await importText('ndjson', '{"key":"password","value":"old"}')).to.equal('');
      expect(await stored('password')).to.equal('old');
    });

    for (const [format, print] of Object.entries(FORMATS))
      for (const [title, before, after, expected] of format === 'yaml' ? [...CASES, ...YAML_CASES] : CASES)
        long.it(`${format}: ${title}`, async () => {
          await importText(format, print(withPasswords(before)));
          const file = cluster.write(`app.${format}`, print(withBlanks(after)));
          const { status, err } = await cluster.run('import', file, '--prefix=/p/', '--quiet', '--prune');
          const dropped = [...before.keys()].filter(index => !expected.includes(`p${index}`));
          const [, keys = ''] = /drops? the secrets? (".*"), (?:because|whose)/.exec(err) ?? [];
          const named = [...keys.matchAll(/"\/p\/db.(\d+)]?\/password"/g)].map(([, index]) => Number(index));
          expect(named, err).to.have.members(dropped);
          const isRefused = dropped.length > 0 && expected.includes('');
          expect(status, err).to.equal(isRefused ? 2 : 0);
          if (isRefused) return;
          const passwordOf = async (_: Item, index: number) =>
            format === 'yaml'
              ? JSON.parse(`${await stored('db')}`)[index].password
              : stored(`db[${index}]/password`);
          expect(await Promise.all(after.map(passwordOf))).to.deep.equal(expected);
          expect(err).not.to.match(/replaces/);
          expect(err.includes('creates the empty secret'), err).to.equal(expected.includes(''));
          if (dropped.length === 0 && !expected.includes('')) expect(err).to.equal('');
        });

    for (const [edit, before, after] of [
      ['changes its first string', [{ url: 'old' }], [{ url: 'new' }]],
      ['changes its name', [A], [B]],
      ['changes a member after a shared label', [MAIN, PARTNER], [{ ...MAIN, host: 'moved' }, PARTNER]],
    ] as [string, Item[], Item[]][])
      long.it(`a properties item that ${edit} in place keeps its secret`, async () => {
        await importText('properties', FORMATS.properties(withPasswords(before)));
        const err = await importText('properties', FORMATS.properties(withBlanks(after)), '--prune');
        expect(await stored('db[0]/password')).to.equal('p0');
        expect(err).to.include('leaves the secret "/p/db[0]/password" in place');
      });

    slow.it('an edited properties item keeps its secret although another item has its name', async () => {
      const itemsAt = (...hosts: string[]) => hosts.map(host => ({ host, name: 'shop' }));
      await importText('properties', FORMATS.properties(withPasswords(itemsAt('primary', 'replica'))));
      const err = await importText('properties', FORMATS.properties(itemsAt('primary', 'moved')));
      expect(await stored('db[1]/password')).to.equal('p1');
      expect(err).to.include('leaves the secret "/p/db[1]/password" in place');
    });

    long.it('without --prune, a shifted property keeps its secret, also beside its stale copy', async () => {
      await importText('properties', FORMATS.properties(withPasswords([A, B])));
      for (const run of ['first', 'second']) {
        await importText('properties', FORMATS.properties([B]));
        expect(await stored('db[0]/password'), run).to.equal('p1');
      }
    });

    slow.it('a new item without a password line does not inherit the key at its position', async () => {
      await importText('properties', FORMATS.properties(withPasswords([A])));
      await importText('properties', FORMATS.properties([B, A]));
      expect({ b: await stored('db[0]/password'), a: await stored('db[1]/password') }).to.deep.equal({
        b: null,
        a: 'p0',
      });
    });

    long.it(
      'secrets follow the items of nested lists of properties, and stay if a file changes one member',
      async () => {
        const user = (db: number, index: number, name: string, password = '') =>
          `db[${db}].users[${index}].name=${name}\ndb[${db}].users[${index}].password=${password}\n`;
        await importText(
          'properties',
          `db[0].name=main\n${user(0, 0, 'ann', 'p0')}${user(0, 1, 'bob', 'p1')}`,
        );
        await importText(
          'properties',
          `db[0].name=new\ndb[1].name=main\n${user(1, 0, 'bob')}${user(1, 1, 'ann')}`,
          '--prune',
        );
        expect(await importText('properties', 'db[1].users[1].role=admin')).to.equal('');
        expect({
          bob: await stored('db[1]/users[0]/password'),
          ann: await stored('db[1]/users[1]/password'),
          old: await stored('db[0]/users[0]/password'),
        }).to.deep.equal({ bob: 'p1', ann: 'p0', old: null });
      },
    );

    long.it(
      'a secret that was set before its item goes to the item at its position, with a warning',
      async () => {
        await cluster.client().set('/p/db[0]/password', 'p0');
        expect(await importText('properties', FORMATS.properties(withBlanks([MAIN])))).to.include(
          'may not be the one that was stored',
        );
        expect(await stored('db[0]/password')).to.equal('p0');
      },
    );

    for (const blank of ['""', 'null'])
      long.it(`warns once that ${blank} creates an empty secret`, async () => {
        const run = () => importText('yaml', `password: ${blank}`);
        expect(await run()).to.include('creates the empty secret "/p/password"');
        expect(await run()).to.equal('');
      });

    slow.it('warns that a text in the file replaces a stored secret, and prints neither', async () => {
      expect(await importText('yaml', 'password: hunter2')).to.equal('');
      expect(await importText('yaml', 'password: changeme'))
        .to.include('replaces the stored secret "/p/password"')
        .and.not.match(/hunter2|changeme/);
    });

    long.it('keeps pruned secrets that are too large to compare', async () => {
      const client = cluster.client();
      for (let index = 0; index < 6; index += 1)
        await client.set(`/p/${index}/password`, 'x'.repeat(900_000));
      expect(await importText('yaml', 'size: 1', '--prune')).to.equal('');
      expect(await stored('5/password')).to.have.length(900_000);
    });
  }),
);
