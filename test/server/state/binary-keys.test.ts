import { expect } from 'chai';
import { requiredFeatureLevel } from '../../../server/state/command-levels.ts';
import { encodeBinaryValue } from '../../../src/wire/binary-value.ts';
import { FEATURE_LEVEL } from '../../../src/wire/feature-levels.ts';
import { checkRequest } from '../../../src/wire/request.ts';
import { read, set, storeAfter, txn } from './stores.ts';

const KEY = '/\udcff';
const UPGRADE = { op: 'upgrade', level: FEATURE_LEVEL.binaryKeys, version: '0.5.0' };

describe('binary keys and values in the state machine', () => {
  it('a binary key in any field of a write requires the feature level', () => {
    const writes = [
      set(KEY),
      set('/a', 'x', { if: [{ key: KEY, exists: true }] }),
      { op: 'remove', prefix: KEY },
      txn({ op: 'range', key: '/', to: KEY }),
      txn(txn({ op: 'list', after: KEY })),
      { op: 'set-role', role: 'r', read: [KEY] },
      { op: 'set-role', role: 'r', write: ['/a', KEY] },
    ];
    for (const write of writes)
      expect(requiredFeatureLevel(write), JSON.stringify(write)).to.equal(FEATURE_LEVEL.binaryKeys);
  });

  it('the hash tells binary keys apart', () => {
    const hashes = [KEY, '/\udcfe', '/\ufffd'].map(key => storeAfter(UPGRADE, set(key)).hash);
    expect(new Set(hashes).size).to.equal(3);
  });

  it('binary values are sorted as data URLs, unless the range has "bytes"', () => {
    const [low, high] = [Buffer.of(0x80), Buffer.of(0xff)].map(encodeBinaryValue);
    const store = storeAfter(UPGRADE, set('high', high), set('low', low), set('text', 'z'));
    const sorted = (bytes: boolean) =>
      read(store, { op: 'range', key: 'a', to: '', by: 'value', bytes }).entries.map(
        ({ key }: { key: string }) => key,
      );
    expect(sorted(false)).to.deep.equal(['high', 'low', 'text']);
    expect(sorted(true)).to.deep.equal(['text', 'low', 'high']);
  });

  it('"bytes" is rejected in a condition without a value, and outside a transaction', () => {
    const check = (request: Record<string, unknown>) => () => checkRequest(request, 8);
    expect(check({ ...txn(), if: { key: 'a', mod: 1, bytes: true } })).to.throw('requires "value"');
    expect(check(set('a', 'x', { if: { value: 'x', bytes: true } }))).to.throw('only in the "if" of a txn');
  });
});
