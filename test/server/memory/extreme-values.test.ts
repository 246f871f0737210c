/** Values, schemas and patterns that grow manyfold when they are parsed, on a real heap (see docs/design/memory.md). */

import { expect } from 'chai';
import { OUTLINE_NAME } from '../../../config/document/outline.ts';
import { full } from '../../shared/long.ts';
import { FLAGS_WITH_BALLAST } from '../../shared/recommended-heap.ts';
import { ProbedNode, TIMEOUT_MS } from './workloads/probed-node.ts';
import { POLICIES, PREFIX, REQUIRED_KEY } from './workloads/situations.ts';

full.describe('extreme values on a small heap', function () {
  this.timeout(3 * TIMEOUT_MS);
  let node: ProbedNode;

  beforeEach(async () => {
    node = new ProbedNode();
    await node.start({ largeValues: 0 });
  });
  afterEach(() => node.stop());

  it('a full node survives concurrent validations of values that grow twentyfold when they are parsed', async () => {
    const value = `[${Array(300_000).fill('{}')}]`;
    const lists = { properties: { list: { items: { type: 'object' } } } };
    const schema = JSON.stringify({ anyOf: [lists, { required: ['absent'] }] });
    const prefixes = [0, 1, 2, 3].map(n => `${PREFIX}${n}/`);
    for (const prefix of prefixes)
      await node.acceptAll([
        { op: 'set', key: `${prefix}list`, value },
        { op: 'set', key: `${prefix}other`, value: '' },
        { op: 'set-policy', prefix, schema },
      ]);
    await node.fillWithData('/unrelated/');
    await Promise.all(prefixes.map(prefix => node.accept({ op: 'remove', key: `${prefix}other` })));
    const replies = await Promise.all(prefixes.map(prefix => node.accept({ op: 'validate', prefix })));
    for (const reply of replies) expect(reply).to.deep.include({ violations: [] });
  });

  it('a full node validates a value of objects whose names are large integers', async () => {
    const item = `{"1000":[${Array(5).fill('[]')}],"2500":0,"${'n'.repeat(250)}":0}`;
    const schema = JSON.stringify({ properties: { list: { items: { type: 'object' } } } });
    await node.accept({ op: 'set-policy', prefix: PREFIX, schema });
    await node.fillWithData('/unrelated/');
    const value = `[${Array(3_000).fill(item)}]`;
    const reply = await node.accept({ op: 'validate', key: `${PREFIX}list`, value });
    expect(reply).to.deep.include({ violations: [] });
  });

  it('a full node validates a value against patterns whose programs exceed its heap', async () => {
    const membersWith = (memberOf: (n: number) => unknown) =>
      Object.fromEntries(Array.from({ length: 400 }, (_, n) => [`m${n}`, memberOf(n)]));
    const schema = JSON.stringify({ properties: membersWith(n => ({ pattern: `^.{1,${1_000 - n}}$` })) });
    await node.accept({ op: 'set-policy', prefix: PREFIX, schema });
    await node.fillWithData('/unrelated/');
    const value = JSON.stringify(membersWith(() => 'x'));
    const reply = await node.accept({ op: 'validate', key: PREFIX.slice(0, -1), value });
    expect(reply).to.deep.include({ violations: [] });
  });

  it('a node validates against patterns that RE2 would expand to half a million instructions', async () => {
    const [letters = '', groups] = ['ab', '()'].map(part => `(?:${part.repeat(240)}){1,1000}`);
    for (const pattern of [letters, `(?:${letters}){0,}`, groups, letters.replace('){', ')\\Q\\E{')]) {
      const schema = JSON.stringify({ properties: { name: { pattern: `^${pattern}$` } } });
      await node.accept({ op: 'set-policy', prefix: PREFIX, schema });
      const { error } = await node.send({ op: 'set', key: REQUIRED_KEY, value: 'shop' });
      expect(error).to.include({ rule: 'pattern' });
    }
  });

  it('a full node refuses to load a schema that takes 200 times the memory of its text', async () => {
    const schema = JSON.stringify({ allOf: Array(85_000).fill({}) });
    await node.accept({ op: 'set', key: REQUIRED_KEY, value: 'shop' });
    await node.accept({ op: 'set-policy', prefix: PREFIX, schema });
    await node.fillWithData('/unrelated/');
    const { violations } = await node.accept({ op: 'validate', key: REQUIRED_KEY, value: 'shop' });
    expect(JSON.stringify(violations)).to.include('no memory to load the schema');
    const { error } = await node.send({ op: 'set-policy', prefix: '/other/', schema });
    expect(error).to.include({ code: 'NO_SPACE' });
    expect(await node.accept({ op: 'remove', prefix: PREFIX })).to.include({ removed: 1 });
  });

  it('a node searches many deeply nested values for plain text at once', async () => {
    await node.accept({ op: 'set-policy', prefix: PREFIX, ...POLICIES['encrypted members'] });
    const value = `${'{"":'.repeat(140_000)}[${Array(60).fill(0)}]${'}'.repeat(140_000)}`;
    await Promise.all(
      Array.from({ length: 12 }, (_, n) => node.accept({ op: 'set', key: `${PREFIX}${n}`, value })),
    );
  });
});

full.describe('extreme values on the recommended heap', function () {
  this.timeout(3 * TIMEOUT_MS);
  let node: ProbedNode;

  beforeEach(async () => {
    node = new ProbedNode();
    await node.start({ largeValues: 0, heapFlags: FLAGS_WITH_BALLAST });
    // The ballast counts once two collections have found it.
    for (let count = 0; count < 2; count += 1) await node.liveBytes();
  });
  afterEach(() => node.stop());

  it('a full node takes large requests while it validates a value that JSON.parse would grow fiftyfold', async () => {
    const value = `[${Array(2_250).fill(`${'{"34":'.repeat(50)}0${'}'.repeat(50)}`)}]`;
    const lists = { properties: { list: { items: { type: 'object' } } } };
    const schema = JSON.stringify({ anyOf: [lists, { required: ['absent'] }] });
    await node.acceptAll([
      { op: 'set', key: `${PREFIX}list`, value },
      { op: 'set', key: `${PREFIX}other`, value: '' },
      { op: 'set-policy', prefix: PREFIX, schema },
    ]);
    await node.fillWithData('/unrelated/');
    await Promise.all([
      node.accept({ op: 'validate', prefix: PREFIX }),
      node.accept({ op: 'remove', key: `${PREFIX}other` }),
      ...[1, 2, 3].map(() => node.accept({ op: 'validate', key: `${PREFIX}list`, value })),
    ]);
  });

  it('a full node validates a key that has the name of an outline, and very many lists', async () => {
    const members = Array.from({ length: 8_000 }, (_, n) => `"m${n}":${'['.repeat(120)}${']'.repeat(120)}`);
    await node.acceptAll([
      { op: 'set', large: true, key: PREFIX + OUTLINE_NAME, value: `{${members}}` },
      { op: 'set', key: REQUIRED_KEY, value: 'shop' },
      { op: 'set-policy', prefix: PREFIX, ...POLICIES['a required key'] },
    ]);
    await node.fillWithData('/unrelated/');
    expect(await node.accept({ op: 'validate', prefix: PREFIX })).to.deep.include({ violations: [] });
  });
});
