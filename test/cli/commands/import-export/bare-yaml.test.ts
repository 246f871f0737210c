import { expect } from 'chai';
import { OutlineChange } from '../../../../config/document/outline-changes.ts';
import { slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { Importing } from './importing.ts';

const PAGES = `404: a.html
"500": b.html
on:
  301: c
  "302": d
~: null
1.5:
true: {}
2027-01-05: x
0X1F: x
:80: x
rules:
  - 200: ok
    more:
      no: 1
`;

describe(
  'YAML without quotes',
  simulated(() => {
    const p = new Importing();
    const rendered = (...layers: string[]) =>
      p.output('render', ...(layers.length > 0 ? layers : ['/p/']), '--format=yaml');
    const importInto = (prefix: string, text: string, file = 'a.yaml') =>
      p.import(file, text, '--prefix', prefix);

    it('keeps each name bare or quoted, as it was in the file', async () => {
      await p.import('a.yaml', PAGES);
      expect(await rendered()).to.equal(PAGES);
      expect(await p.output('export', '/p/', '--format=yaml')).to.equal(PAGES);
      expect(await p.rendered()).to.deep.include({ 404: 'a.html', on: { 301: 'c', 302: 'd' } });
    });

    it('keeps a number of Ruby or Go bare or quoted, as it was in the file', async () => {
      const text =
        'a: 1,000\nb: "25,587"\nc: 0X1F\nd: "0XFF"\ne: ":9000"\nf:\n  - 1,000\n  - "80"\n  - g: 0X1F\nh:\n  - 0X1F\n';
      await p.import('a.yaml', text);
      expect(await rendered()).to.equal(text);
      expect(await p.rendered()).to.deep.include({
        a: '1,000',
        c: '0X1F',
        f: ['1,000', '80', { g: '0X1F' }],
      });
    });

    slow.it('quotes the mixed names, or the mixed values, of one list', async () => {
      await p.import('a.yaml', '1: [{2: a}]\n3: [{4: 0X1F}, {"5": a}]\n6: [{7: 0X1F}, "0X2F"]');
      expect(await rendered()).to.equal(
        '1:\n  - 2: a\n3:\n  - "4": 0X1F\n  - "5": a\n6:\n  - 7: "0X1F"\n  - "0X2F"\n',
      );
    });

    slow.it('follows merge keys, aliases, tags and later documents', async () => {
      const text =
        'a: &a {&n 1: x, 2: x, !!str 3: x}\nb: {<<: *a, "2": z}\nc: {*n : x}\n---\nc: {"1": z, 4: z}';
      await p.import('a.yaml', text, '--document', '1,2');
      expect(await rendered()).to.equal(
        'a:\n  1: x\n  2: x\n  "3": x\nb:\n  1: x\n  "2": z\n  "3": x\nc:\n  1: z\n  4: z\n',
      );
    });

    slow.it('keeps the names of an object that is stored as one JSON value', async () => {
      await p.store({ pages: '{"404":"old"}' });
      await p.import('a.yaml', 'pages: {404: a, 410: b}');
      await p.client.set('/site/pages/404', 'c');
      expect(await p.stored()).to.have.keys('pages');
      expect(await rendered()).to.equal('pages:\n  404: a\n  410: b\n');
      expect(await rendered('/p/', '/site/')).to.equal('pages:\n  404: c\n  410: b\n');
    });

    slow.it('has a bare name if any layer has, and after a promotion', async () => {
      await p.import('a.yaml', '1: a\n"2": a\n3: {x: a}\n"4": a\n5: a\n6: [{7: a}]');
      await importInto('/canary/', '"1": b\n2: b\n"3": {x: b}\n"4": b\n6: [{"7": b}]');
      await p.client.set('/canary/5', 'b');
      const merged = '1: b\n2: b\n3:\n  x: b\n"4": b\n5: b\n6:\n  - "7": b\n';
      expect(await rendered('/p/', '/canary/')).to.equal(merged);
      await p.output('promote', '/canary/', '/p/');
      expect(await rendered()).to.equal(merged);
    });

    slow.it('takes a bare name along when one member is promoted or moved', async () => {
      await p.import('a.yaml', 'a: {1: x, 2: {k: x}, 3: [{4: x}], 5: {k: x}}');
      await p.output('promote', '/p/a/', '/copy/');
      expect(await rendered('/copy/')).to.equal(await rendered('/p/a/'));
      await p.output('move', '/p/a/1', '/p/b/1');
      await p.output('move', '/p/a/2/', '/p/b/2/');
      await p.output('move', '/p/a/3', '/p/b/c');
      await p.output('move', '/p/a/5/', '/p/a/6/');
      await p.output('move', '/p/', '/q/');
      expect(await rendered('/q/')).to.equal(
        'a:\n  6:\n    k: x\nb:\n  1: x\n  2:\n    k: x\n  c:\n    - 4: x\n',
      );
    });

    slow.it('is kept by whatever cannot show it: set, JSON, and an import below the name', async () => {
      await p.import('a.yaml', PAGES);
      const json = (await p.output('export', '/p/', '--format=json')).replace('a.html', 'e.html');
      expect(await p.edit(json, 'json')).to.include({ status: 0 });
      await p.import('a.json', json, '--prune');
      await p.import('a.toml', '404 = "f.html"');
      await importInto('/p/on/', '301: c');
      await p.client.set('/p/404', 'a.html');
      expect(await rendered()).to.equal(PAGES.replace('1.5:', '1.5: null'));
    });

    slow.it('changes with the quotes in an edit or an import, and returns with a rollback', async () => {
      await p.store({ 404: 'a', 'on/x': 'b' });
      expect(await p.edit('404: a\non: {x: b}')).to.include({ status: 0 });
      const { rev } = await p.client.ping();
      expect(await rendered()).to.equal('404: a\non:\n  x: b\n');
      const quoted = '"404": a\n"on":\n  x: b\n';
      const outline = async () => (await p.client.get('/p/.raftline-outline')).value ?? null;
      const before = await outline();
      await p.import('a.yaml', quoted);
      const change = OutlineChange.of('/p/.raftline-outline', { before, after: await outline() });
      expect(change?.describe(() => undefined)).to.deep.equal(['404 → "404"', 'on → "on"']);
      expect(await rendered()).to.equal(quoted);
      expect(await p.attempt('a.yaml', '404: a\non: {x: b}', '--compare')).to.include({ status: 0 });
      await p.output('rollback', '/p/', '--rev', String(rev));
      expect(await rendered()).to.equal('404: a\non:\n  x: b\n');
      expect(await p.attempt('a.yaml', quoted, '--compare')).to.include({ status: 1 });
    });

    slow.it('leaves an unchanged False without a type in an edit, but records a new one', async () => {
      await p.store({ a: 'False', b: 'x', c: 'x' });
      expect(await p.edit('a: "False"\nb: "False"\nc: x')).to.include({ status: 0 });
      expect(await p.rendered()).to.deep.equal({ a: false, b: 'False', c: 'x' });
    });
  }),
);
