import { expect } from 'chai';
import { parse as parseYaml } from 'yaml';
import { plainKeysOf, unorderedKeysOf } from '../../../shared/documents.ts';
import { logIn } from '../../../shared/features.ts';
import { long, slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { Importing } from './importing.ts';

const VALUES = 'tag: "1.10"\nuser: null\nlabels: {}\ndb:\n  port: 5432\n  host: pg\n';

describe(
  'keys that were stored without an outline or an order',
  simulated(() => {
    const p = new Importing();

    it('get outlines only for the objects of an imported file', async () => {
      await p.store({ 'mail/port': '25', 'db/pool/size': '5' });
      await p.import('a.yaml', 'db: {host: pg}');
      expect(await p.outlined()).to.deep.equal(['/p/', '/p/db/']);
      expect(await p.rendered()).to.deep.equal({ db: { host: 'pg', pool: { size: 5 } }, mail: { port: 25 } });
    });

    for (const format of ['yaml', 'json'])
      slow.it(`keep their names and meaning if their ${format} export is imported, even twice`, async () => {
        const texts = { db: '{"host":"pg"}', 'dir/': 'x', hosts: '[1, 2]', log: 'INFO', 'log/db': 'DEBUG' };
        await p.store(texts);
        const properties = async () => (await p.output('render', '/p/', '--format=properties')).split('\n');
        const [before, first] = [await properties(), await p.output('export', '/p/', '--format', format)];
        await p.import(`a.${format}`, first, '--prune');
        await p.import(`a.${format}`, first);
        await p.import(`a.${format}`, await p.output('export', '/p/', '--format', format), '--prune');
        expect(await p.stored()).to.deep.equal(texts);
        expect(await properties()).to.have.members(before);
        expect(before).to.include.members(['db.host=pg', 'log=INFO', 'log.db=DEBUG']);
      });

    slow.it(
      'keep the keys below a value beside an outline, unless that outline lists the value',
      async () => {
        await p.import('a.yaml', 'title: shop');
        await p.store({ log: 'INFO', 'log/db': 'DEBUG', 'title/size': '9' });
        expect(await p.output('render', '/p/', '--format=properties')).to.equal(
          'title=shop\nlog=INFO\nlog.db=DEBUG\n',
        );
        expect(await p.output('export', '/p/', '--format=yaml')).to.equal(
          'title: shop\nlog: INFO\nlog/:\n  db: DEBUG\n',
        );
      },
    );

    describe('in an editor', () => {
      beforeEach(() => p.store({ 'db/host': 'pg', 'db/port': '80', 'db-name': 'shop', title: 'a' }));
      const textWith = (db: string) => `db-name: shop\ndb: {${db}}\ntitle: b\n`;

      slow.it('get no outline for other values and new names', async () => {
        const db = 'host: my, port: 81, since: 2026-01-31, auth: {basic: true, roles: [a]}';
        expect(await p.edit(textWith(db))).to.include({ status: 0 });
        expect(await p.stored()).to.include({ 'db/port': '81', 'db/auth/basic': 'true', title: 'b' });
        expect(await p.outlined()).to.deep.equal([]);
      });

      for (const [need, db, directory] of [
        ['a type', 'host: pg, port: "80"', '/p/db/'],
        ['a bare name', 'host: pg, port: 80, 404: a', '/p/db/'],
        ['a null', 'host: pg, port: null', '/p/db/'],
        ['an empty object', 'host: pg, tls: {}', '/p/db/tls/'],
        ['a name with a slash', 'host: pg, x.io/team: a', '/p/db/'],
        ['a changed order', 'port: 80, host: pg', '/p/db/'],
        ['the order of a new object', 'host: pg, rules: {b: 1, a: 2}', '/p/db/rules/'],
      ] as const)
        slow.it(`get an outline for ${need}, in that object alone`, async () => {
          expect(await p.edit(textWith(db))).to.include({ status: 0 });
          expect(JSON.stringify(await p.rendered())).to.equal(JSON.stringify(parseYaml(textWith(db))));
          expect(await p.outlined()).to.deep.equal([directory]);
        });

      slow.it('get an order in their outline only if it has changed', async () => {
        await p.store(unorderedKeysOf({ db: { host: 'pg', port: 80 }, 'db-name': 'shop', title: 'a' }));
        const sorted = await p.output('export', '/p/', '--format=yaml');
        expect((await p.edit(sorted.replace('title: a', 'title: b'))).out).to.include('1 key changed');
        await p.edit(textWith('port: 80, host: pg'));
        expect(await p.output('export', '/p/db/', '--format=yaml')).to.equal('port: 80\nhost: pg\n');
      });
    });

    describe('for import --compare', () => {
      const statusOf = async (text: string) =>
        (await p.attempt('a.yaml', text, '--compare', '--prune')).status;

      slow.it('equal their file, unless a value differs', async () => {
        await p.store(plainKeysOf(parseYaml(VALUES)));
        expect(await statusOf(VALUES)).to.equal(0);
        for (const port of ['5433', 'null'])
          expect(await statusOf(VALUES.replace('5432', port)), port).to.equal(1);
      });

      slow.it(
        'equal it in any order, unless a recorded type, a null or an empty object differs',
        async () => {
          await p.store(unorderedKeysOf(parseYaml(VALUES)));
          for (const text of [VALUES, VALUES.replace(' null', '')])
            expect(await statusOf(text), text).to.equal(0);
          for (const text of [VALUES.replaceAll('"', ''), `${VALUES}more: null`, `${VALUES}more: {a: {}}`])
            expect(await statusOf(text), text).to.equal(1);
        },
      );

      slow.it(
        'differ in their order once it is recorded, and from an export that has an outline',
        async () => {
          await p.import('a.yaml', 'a: 1\nb: 2');
          expect(await statusOf('b: 2\na: 1')).to.equal(1);
          const lines = await p.output('export', '/p/');
          await p.client.remove('/p/.raftline-outline');
          expect(await p.attempt('a.ndjson', lines, '--prefix', '', '--compare')).to.include({ status: 1 });
        },
      );
    });
  }),
);

describe(
  'an import by a user who may write only some keys of the prefix',
  simulated(() => {
    const p = new Importing();

    slow.it('leaves out a new outline around them, and merges the outlines among them', async () => {
      await p.import('a.yaml', 'tag: "1.10"\nuser: null', '--prefix', '/p/db/');
      p.client = await logIn(p.cluster, { write: ['/p/db/', '/p/size'] });
      await p.import('a.yaml', 'db: {port: "80"}\nsize: 1');
      expect(await p.outlined()).to.deep.equal(['/p/db/']);
      expect(await p.rendered('/p/db/')).to.deep.equal({ tag: '1.10', user: null, port: '80' });
      expect(await p.stored()).to.include({ size: '1' });
    });

    long.it('fails if the file contradicts an outline that the user may only read', async () => {
      await p.store(unorderedKeysOf({ size: 1 }));
      p.client = await logIn(p.cluster, { read: ['/p/'], write: ['/p/size'] });
      await p.import('a.yaml', 'size: 2');
      expect((await p.attempt('a.yaml', 'size: "3"')).err).to.include('DENIED');
      expect(await p.stored()).to.deep.equal({ size: '2' });
    });

    long.it('does not take a key that the user may not read for a missing one', async () => {
      await p.store({ size: '1' });
      await logIn(p.cluster, { write: ['/p/db/'] });
      expect((await p.attempt('a.yaml', 'size: 1', '--compare')).err).to.include('DENIED');
    });
  }),
);

describe(
  'an import into a node that has no ranges',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1, stage: 2 });

    slow.it('merges the outlines of its file with the stored ones', async () => {
      for (const text of ['db: {tag: "1.10"}', 'db: {port: 80}'])
        expect(await cluster.run('import', cluster.write('a.yaml', text))).to.include({ status: 0, err: '' });
      const { value } = await cluster.client().get('/db/.raftline-outline');
      expect(JSON.parse(value ?? '')).to.have.keys('tag', 'port');
    });
  }),
);
