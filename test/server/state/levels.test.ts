import { expect } from 'chai';
import {
  type Command,
  MAX_FEATURE_LEVEL,
  requiredFeatureLevel,
} from '../../../server/state/command-levels.ts';
import { apply } from '../../../server/state/commands.ts';
import { hashOfText } from '../../../server/state/digest.ts';
import { ImageReader, serializeStore } from '../../../server/state/image.ts';
import { Store } from '../../../server/state/store.ts';
import { FEATURE_LEVEL } from '../../../src/wire/feature-levels.ts';
import type { KeyOp } from '../../../src/wire/key-ops.ts';
import { IS_MUTATION_RUN, long } from '../../shared/long.ts';

function levelOfText(text: string): number {
  return requiredFeatureLevel(JSON.parse(text));
}

describe('feature levels: which version supports which command', () => {
  it('this version knows the feature level of every command that can appear in a log', () => {
    const knownCommands = [
      'null',
      '{"op":"set","key":"/a","value":"x","if":[{"key":"/b","absent":true},{"mod":1}],"lease":1,"session":1,"seq":1,"at":1}',
      '{"op":"txn","if":[{"key":"/a","mod":1}],"then":[{"op":"remove","prefix":"/a","if":[{"key":"/a","exists":true}]}]}',
      '{"op":"add","key":"/a","by":-1,"ttl":5,"login":7,"at":1}',
      '{"op":"time","at":1}',
      '{"op":"configure","nodes":{"n1":"127.0.0.1:7001"},"voters":["n1"],"old":["n1"],"origin":"x"}',
    ];
    for (const text of knownCommands) expect(levelOfText(text), text).to.be.within(1, MAX_FEATURE_LEVEL);
  });

  it('an unknown command, field or condition needs a higher feature level than this version supports', () => {
    const unknown = [
      '{"op":"rename","key":"/a","to":"/b"}',
      '{"op":"constructor"}',
      '{"op":"set","key":"/a","value":"1","colour":5}',
      '{"op":"set","key":"/a","value":"1","if":[{"prefix":"/a"}]}',
      '{"op":"txn","then":[{"op":"rename","key":"/a"}]}',
      '{"op":"txn","then":[],"else":[{"op":"set","key":"/a","value":"1","if":[{"mod":1,"hash":"x"}]}]}',
      '{"op":"configure","nodes":{},"voters":[],"witnesses":["n4"]}',
      '"set"',
    ];
    for (const text of unknown) expect(levelOfText(text), text).to.be.greaterThan(MAX_FEATURE_LEVEL);
    const upgrade = `{"op":"upgrade","level":${MAX_FEATURE_LEVEL + 1},"version":"9.0.0"}`;
    expect(levelOfText(upgrade), upgrade).to.equal(MAX_FEATURE_LEVEL + 1);
  });

  it('a string lease id needs the feature level that introduced it', () => {
    expect(levelOfText('{"op":"set","key":"/a","value":"1","lease":7}')).to.equal(1);
    expect(levelOfText('{"op":"set","key":"/a","value":"1","lease":"9007199254740993"}')).to.equal(5);
    expect(
      levelOfText('{"op":"txn","then":[{"op":"set","key":"/a","value":"1","lease":"9007199254740993"}]}'),
    ).to.equal(5);
    expect(levelOfText('{"op":"revoke","lease":"9007199254740993"}')).to.equal(5);
  });

  it('the state hash matches that of earlier versions until the feature level is raised', () => {
    const store = new Store();
    apply(store, { op: 'set', key: '/a', value: '1' });
    expect(store.hash, 'as version 0.1.0 had it').to.equal('8107ba17c16b2dc9-1');
    apply(store, { op: 'upgrade', level: 2, version: '0.2.0' });
    expect(store.hash).not.to.equal('8107ba17c16b2dc9-1');
    expect([store.level, store.rev]).to.deep.equal([2, 1]);
  });

  it('long values use the fast hash from the feature level that introduced it, even after a snapshot', () => {
    const store = new Store();
    const send = senderTo(store);
    const [longValue, other] = ['x'.repeat(5_000), `${'x'.repeat(4_999)}y`];
    const first = { op: 'set', key: '/a', value: longValue } as const;
    send(first);
    apply(store, { op: 'upgrade', level: FEATURE_LEVEL.fastHash, version: '' });
    send({ op: 'set', key: '/b', value: longValue });
    send({ op: 'remove', key: '/a', if: [{ value: 'x' }] }); // rejected
    const copy = restored(store);
    expect([copy.hash, copy.fastHashAfterRev]).to.deep.equal([store.hash, 1]);
    for (const target of [store, copy]) {
      expect(apply(target, { ...first, session: 1, seq: 1 }), 'a repeated change').to.include({
        ok: true,
        rev: 1,
      });
      const reused = apply(target, { ...first, value: other, session: 1, seq: 1 });
      expect(reused.ok, 'another change with the same number').to.equal(false);
      apply(target, { op: 'set', key: '/a', value: other });
      apply(target, { op: 'remove', key: '/b' });
    }
    expect(copy.hash).to.equal(store.hash);
  });

  it('a permission change based on a stale permissions revision is rejected, even after a snapshot', () => {
    const store = new Store();
    apply(store, { op: 'set-role', role: 'web', read: ['/a/'] });
    // Snapshots at this feature level do not record who changed which permissions.
    const copy = restored(store);
    for (const target of [store, copy]) apply(target, { op: 'upgrade', level: 6, version: '' });
    const outcomeOf = (target: Store, seenRev: number) => {
      const outcome = apply(target, { op: 'set-role', role: 'web', read: ['/b/'], seen: seenRev });
      return outcome.ok ? outcome.rev : [outcome.error.code, outcome.error.rev];
    };
    for (const target of [store, copy]) {
      expect([outcomeOf(target, 0), outcomeOf(target, 1)]).to.deep.equal([['CONFLICT', 1], 2]);
      apply(target, { op: 'set', key: '/a', value: '1' });
      expect([outcomeOf(target, 1), outcomeOf(restored(target), 1)]).to.deep.equal([
        ['CONFLICT', 2],
        ['CONFLICT', 2],
      ]);
      expect([outcomeOf(target, 2), outcomeOf(target, 3)]).to.deep.equal([4, ['CONFLICT', 4]]);
    }
    expect(copy.hash).to.equal(store.hash);
  });

  it('the fast hash of a long string is stable, and depends on every character', () => {
    const texts = [
      'configuration '.repeat(2_000),
      `${'x'.repeat(8_191)}😀${'y'.repeat(9_000)}`,
      '設定'.repeat(6_000),
      // Versions of Node.js encode such strings in different ways.
      'é'.repeat(9_000),
      '\ud800'.repeat(9_000),
    ];
    expect(texts.map(text => hashOfText(text, true))).to.deep.equal([
      { high: 1295872320, low: 755656283 },
      { high: 798275024, low: 1368120659 },
      { high: 153932003, low: -306982859 },
      { high: -53546330, low: -2033398106 },
      { high: 489840242, low: -1710378439 },
    ]);
    for (const text of texts) {
      const hashes = new Set([JSON.stringify(hashOfText(text, true))]);
      const positions = [0, 1, 7, 8, 8_190, 8_191, 8_193, text.length - 9, text.length - 2, text.length - 1];
      for (const position of positions)
        hashes.add(
          JSON.stringify(hashOfText(`${text.slice(0, position)}~${text.slice(position + 1)}`, true)),
        );
      hashes.add(JSON.stringify(hashOfText(`${text}\0`, true)));
      expect(hashes.size).to.equal(positions.length + 2);
    }
  });

  long.unless(IS_MUTATION_RUN)(
    'errors cached in sessions keep their wording, since it is a part of the state hash',
    () => {
      const store = new Store();
      apply(store, { op: 'set', key: '/a', value: 'v'.repeat(600_000) });
      const send = senderTo(store);
      const get = { op: 'get', key: '/a' } as const;
      const read = (...ops: KeyOp[]) => send({ op: 'txn', then: ops });
      const failingConditions = [
        { mod: 7 },
        { create: 7 },
        { version: 7 },
        { absent: true },
        { value: 'x' },
      ] as const;
      for (const condition of failingConditions) send({ op: 'remove', key: '/a', if: [condition] });
      for (const condition of [{ exists: true }, { value: 'x' }] as const)
        send({ op: 'remove', key: '/b', if: [condition] });
      send({ op: 'set', key: '/b', value: '1', lease: 9 });
      send({ op: 'renew', lease: 9 });
      send({ op: 'revoke', lease: 9 });
      read(get, get);
      expect(store.hash, 'as version 0.1.0 had it').to.equal('8eeb90b78224bcc1-1');
      // Exceed the session's size limit, so that its oldest results are reduced to a marker that the write was applied.
      for (let count = 0; count < 15; count += 1) read(get);
      expect(store.hash, 'as version 0.1.0 had it').to.equal('615ee0d3e7dff1c6-1');
    },
  );

  it('cached errors of `add` keep their wording, since it is a part of the state hash', () => {
    const store = new Store();
    apply(store, { op: 'set', key: '/text', value: 'pg' });
    const send = senderTo(store);
    send({ op: 'add', key: '/text', by: 1 });
    send({ op: 'add', key: '/a', by: Number.MAX_SAFE_INTEGER });
    send({ op: 'add', key: '/a', by: 1 });
    expect(store.hash, 'as the first version with add had it').to.equal('1582618853b25701-2');
  });

  it('cached errors about users and roles keep their wording, since it is a part of the state hash', () => {
    const store = new Store();
    const send = senderTo(store);
    send({ op: 'remove-user', user: 'ada' });
    send({ op: 'remove-role', role: 'reader' });
    send({ op: 'set-user', user: 'ada', roles: ['reader'] });
    send({ op: 'access', on: true });
    expect(store.hash, 'as the first version with users had it').to.equal('aacc05d8a9ca7ef2-0');
  });

  it('cached quota errors keep their wording, since it is a part of the state hash', () => {
    const store = new Store();
    apply(store, { op: 'upgrade', level: 4, version: '' });
    apply(store, { op: 'set-role', role: 'web', all: true, limits: { keys: 1, bytes: 9, leases: 1 } });
    apply(store, { op: 'set-user', user: 'ada', hash: 'ada', roles: ['web'] });
    apply(store, { op: 'access', on: true });
    apply(store, { op: 'session', by: 2, at: 1_000 });
    const changes = [
      { op: 'set', key: '/a', value: 'x' },
      { op: 'set', key: '/b', value: 'x' },
      { op: 'set', key: '/a', value: 'too long' },
      { op: 'grant', ttl: 5 },
      { op: 'grant', ttl: 5 },
    ];
    const reached = changes.map((change, seq) => {
      const outcome = apply(store, { ...change, by: 2, session: 1, seq: seq + 1, at: 1_000 } as Command);
      return outcome.ok ? 'none' : outcome.error.resource;
    });
    expect(reached).to.deep.equal(['none', 'keys', 'bytes', 'none', 'leases']);
    expect(store.hash, 'as the first version with limits had it').to.equal('1375dcf7248dfbb6-4');
  });
});

/** Sends writes in a session, which caches their results. */
function senderTo(store: Store): (change: Command) => void {
  apply(store, { op: 'session', at: 1_000 });
  let seq = 0;
  return change => {
    seq += 1;
    const outcome = apply(store, { ...change, session: 1, seq, at: 1_000 } as Command);
    const isRetried = !outcome.ok && outcome.error.retry;
    expect(isRetried, 'an error that is not remembered').to.equal(false);
  };
}

/** The store that a node has after it has read a snapshot. */
function restored(store: Store): Store {
  const reader = new ImageReader();
  for (const record of serializeStore(new Store(store))) reader.addRecord(JSON.parse(JSON.stringify(record)));
  return reader.finish();
}
