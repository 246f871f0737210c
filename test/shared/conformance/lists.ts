import { expect } from 'chai';
import type { LineClient, Reply } from '../../../tools/shared/line-client.ts';
import { long, slow } from '../long.ts';
import { expectRejection, type Subject, setAll } from './subject.ts';

/** `list`: order, depth, pages, values. */
export function lists({ connect, uniquePrefix, exceptions }: Subject): void {
  const reads = exceptions.reads ?? {};

  describe('list', () => {
    it('list returns the keys that begin with the prefix', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      const rev = await setAll(
        client,
        ['b', 'a', 'a/x', 'ab'].map(key => keyPrefix + key),
      );
      expect(await client.request({ op: 'list', prefix: `${keyPrefix}a` })).to.deep.equal({
        ok: true,
        rev,
        keys: [`${keyPrefix}a`, `${keyPrefix}a/x`, `${keyPrefix}ab`],
        next: null,
        ...reads,
      });
      expect((await client.request({ op: 'list', prefix: `${keyPrefix}none` })).keys).to.deep.equal([]);
    });

    it('list without a prefix returns all keys', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      await setAll(client, [keyPrefix]);
      expect((await listAllPages(client, { limit: 10_000 })).flat()).to.include(keyPrefix);
      expect((await listAllPages(client, { prefix: '' })).flat()).to.include(keyPrefix);
    });

    it('keys are ordered by code point, also beyond U+FFFF', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      const inOrder = [
        '',
        '\u0000',
        '!',
        '/',
        'A',
        'a',
        'a\u0000',
        'aa',
        'é',
        '\ud7ff',
        '\ue000',
        '\uff5e',
        '\u{1f600}',
      ];
      await setAll(
        client,
        inOrder.toReversed().map(key => keyPrefix + key),
      );
      const { keys } = await client.request({ op: 'list', prefix: keyPrefix });
      expect(keys).to.deep.equal(inOrder.map(key => keyPrefix + key));
    });

    it('values: true adds values and revisions', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      const mod = await setAll(client, [`${keyPrefix}a`, `${keyPrefix}b`], 'x');
      expect(await client.request({ op: 'list', prefix: keyPrefix, values: true })).to.deep.equal({
        ok: true,
        rev: mod,
        entries: [
          { key: `${keyPrefix}a`, value: 'x', create: mod - 1, mod: mod - 1, version: 1 },
          { key: `${keyPrefix}b`, value: 'x', create: mod, mod, version: 1 },
        ],
        next: null,
        ...reads,
      });
      expect(await client.request({ op: 'list', prefix: keyPrefix, values: false })).to.have.property('keys');
    });

    it('depth limits how many levels below the prefix are listed', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      const keys = [
        'app',
        'app/',
        'app/db',
        'app/db/host',
        'app/db/port',
        'app/web',
        'app/web/a/b',
        'apple/x',
      ];
      await setAll(
        client,
        keys.map(key => keyPrefix + key),
      );
      const list = async (prefix: string, depth: number) => {
        const { keys: found } = await client.request({ op: 'list', prefix: keyPrefix + prefix, depth });
        return found.map((key: string) => key.slice(keyPrefix.length));
      };
      expect(await list('app/', 1)).to.deep.equal(['app/', 'app/db', 'app/db/', 'app/web', 'app/web/']);
      expect(await list('app/', 2)).to.deep.equal([
        'app/',
        'app/db',
        'app/db/host',
        'app/db/port',
        'app/web',
        'app/web/a/',
      ]);
      expect(await list('app/', 3)).to.deep.equal(keys.slice(1, 7));
      expect(await list('app', 1)).to.deep.equal([
        'app',
        'app/',
        'app/db',
        'app/db/',
        'app/web',
        'app/web/',
        'apple/',
      ]);
      expect(await list('', 1)).to.deep.equal(['app', 'app/', 'apple/']);
      expect(await list('', 2 ** 53 - 1)).to.deep.equal(keys);
    });

    it('list can order keys by create revision, ascending from a given revision or descending before it', async () => {
      const client = await connect();
      const prefix = uniquePrefix();
      const created: number[] = [];
      for (const name of ['b', 'd', 'a', 'c'])
        created.push(
          (await client.request({ op: 'set', key: `${prefix}${name}`, value: name })).mod as number,
        );
      await client.request({ op: 'set', key: `${prefix}b`, value: 'again' });
      const list = async (fields: object) => {
        const { keys, next } = await client.request({ op: 'list', prefix, ...fields });
        return [...(keys as string[]).map(key => key.slice(prefix.length)), next !== null];
      };
      expect(await list({ since: created[1] })).to.deep.equal(['d', 'a', 'c', false]);
      expect(await list({ since: 0, limit: 1 })).to.deep.equal(['b', true]);
      expect(await list({ before: created[3] })).to.deep.equal(['a', 'd', 'b', false]);
      expect(await list({ before: created[3], limit: 2 })).to.deep.equal(['a', 'd', true]);
      expect(await list({ before: created[0] })).to.deep.equal([false]);
      const conflicting = await client.request({ op: 'list', prefix, since: 1, before: 2 });
      expectRejection(conflicting, 'BAD_REQUEST');
    });

    it('a directory is listed without a value, unless a key has the same name', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      await setAll(client, [`${keyPrefix}a/x`, `${keyPrefix}b/`, `${keyPrefix}b/x`]);
      const { entries } = await client.request({ op: 'list', prefix: keyPrefix, depth: 1, values: true });
      expect(entries[0]).to.deep.equal({ key: `${keyPrefix}a/`, value: null, create: 0, mod: 0, version: 0 });
      expect(entries[1]).to.include({ key: `${keyPrefix}b/`, value: 'v', version: 1 });
      expect(entries).to.have.length(2);
    });

    it('passing a reply’s `next` as `after` returns the following page', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      const keys = ['a', 'b', 'c/1', 'c/2', 'd', 'e/1'].map(key => keyPrefix + key);
      await setAll(client, keys);
      const first = await client.request({ op: 'list', prefix: keyPrefix, limit: 2 });
      expect(first).to.deep.include({ keys: keys.slice(0, 2), next: keys[1] });
      for (const limit of [1, 2, 3, 5, 6, 7]) {
        const pages = await listAllPages(client, { prefix: keyPrefix, limit });
        expect(pages.flat(), `limit ${limit}`).to.deep.equal(keys);
        expect(pages).to.have.length(Math.ceil(keys.length / limit));
        const folded = await listAllPages(client, { prefix: keyPrefix, limit, depth: 1 });
        expect(folded.flat(), `limit ${limit}`).to.deep.equal(
          ['a', 'b', 'c/', 'd', 'e/'].map(key => keyPrefix + key),
        );
      }
      const pastEnd = await client.request({ op: 'list', prefix: keyPrefix, after: `${keyPrefix}zzz` });
      expect(pastEnd).to.deep.include({ keys: [], next: null });
      const betweenKeys = await client.request({ op: 'list', prefix: keyPrefix, after: `${keyPrefix}c` });
      expect(betweenKeys.keys).to.deep.equal(keys.slice(2));
      const fromStart = await client.request({ op: 'list', prefix: keyPrefix, after: '' });
      expect(fromStart.keys).to.deep.equal(keys);
    });

    slow.it('a page has 1,000 keys by default, and at most 10,000', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      await setAll(
        client,
        Array.from({ length: 1_001 }, (_, n) => `${keyPrefix}${n}`),
      );
      const page = await client.request({ op: 'list', prefix: keyPrefix });
      expect(page.keys).to.have.length(1_000);
      expect(page.next).to.equal(page.keys.at(-1));
      expect((await client.request({ op: 'list', prefix: keyPrefix, limit: 10_000 })).keys).to.have.length(
        1_001,
      );
      expect((await client.request({ op: 'list', prefix: keyPrefix, limit: 10_001 })).ok).to.equal(false);
    });

    long.it('a page has at most 1 MiB, and all pages together have every key', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      const value = '"'.repeat(200_000); // two bytes each, once it is written as JSON
      const keys = Array.from({ length: 7 }, (_, n) => `${keyPrefix}${n}`);
      await setAll(client, keys, value);
      const pages = await listAllPages(client, { prefix: keyPrefix, values: true });
      expect(pages.flat()).to.deep.equal(keys);
      expect(pages).to.have.length.greaterThan(2);
    });

    long.it('directories count towards the size of a page', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      const name = 'x'.repeat(900);
      const keys = Array.from(
        { length: 1_300 },
        (_, n) => `${keyPrefix}${String(n).padStart(5, '0')}${name}/`,
      );
      await setAll(
        client,
        keys.map(key => `${key}a`),
        '',
      );
      const pages = await listAllPages(client, { prefix: keyPrefix, depth: 1, values: true, limit: 10_000 });
      expect(pages.flat()).to.deep.equal(keys);
      expect(pages).to.have.length(2);
      await client.request({ op: 'remove', prefix: keyPrefix });
    });
  });
}

/** The keys of each page, following `next` to its end; no reply may be over 1 MiB. */
async function listAllPages(client: LineClient, query: object): Promise<string[][]> {
  const pages: string[][] = [];
  for (let next: string | null = ''; next !== null;) {
    client.send({ op: 'list', ...query, ...(next === '' ? {} : { after: next }) });
    const line = await client.readLine();
    expect(Buffer.byteLength(line)).to.be.at.most(1_048_576);
    const reply: Reply = JSON.parse(line);
    expect(reply.ok, line.slice(0, 300)).to.equal(true);
    pages.push(reply.keys ?? reply.entries.map((entry: { key: string }) => entry.key));
    next = reply.next;
  }
  return pages;
}
