import { expect } from 'chai';
import type { Fields } from '../../client/call.ts';
import { Namespace } from '../../client/namespace.ts';
import type { ClientContext } from '../../client/recipes/context.ts';

describe('a namespace', () => {
  it('a range never leaves the namespace, and keeps its order there', async () => {
    const requests: Fields[] = [];
    const request = async (_op: string, fields: Fields) => {
      requests.push(fields);
      return { ok: true, rev: 1, removed: 0 };
    };
    const namespace = new Namespace({ request } as unknown as ClientContext, '/app/');
    for (const [key, to, from, end] of [
      ['a', 'c', '/app/a', '/app/c'],
      ['/a', '/c', '/app/a', '/app/c'],
      ['a', '', '/app/a', '/app0'],
      ['/a', '0', '/app/a', '/app0'],
      ['b', 'a', '/app/b', '/app/b'],
    ] as const) {
      await namespace.request('remove', { key, to });
      expect(requests.pop(), `${key} to ${to}`).to.include({ key: from, to: end });
    }
  });
});
