import { expect } from 'chai';
import type { Command } from '../../../server/state/command-levels.ts';
import { startLongCommand } from '../../../server/state/commands.ts';
import { readRangeInSteps } from '../../../server/state/queries.ts';
import type { Store } from '../../../server/state/store.ts';
import { MAX_VALUE_CHARACTERS, WorkMeter } from '../../../server/state/work.ts';
import { MAX_SCANNED_KEYS } from '../../../src/wire/limits.ts';
import { slow } from '../../shared/long.ts';
import { withThresholds } from '../../shared/thresholds.ts';
import { fill, set, storeAfter, txn, write, yieldsOf } from './stores.ts';

/** A command that touches at least this many keys, leases or sessions runs in steps. */
const LARGE_COUNT = 2_048;
const ALL = { key: '/', to: '0' };
const GRANT = { op: 'grant', ttl: 1, at: 0 };
const EXPIRY = { op: 'time', at: 10_000 };

const stepsOf = (store: Store, command: object) => startLongCommand(store, command as Command);
const isStepped = (store: Store, command: object) => stepsOf(store, command) !== undefined;

describe('which commands run incrementally', () => {
  withThresholds({ longCommandItems: 2_048, removalsPerStep: 256, visitsPerStep: 1_024 });

  slow.it('a command that affects 2,048 keys or more is applied incrementally', () => {
    const commands = [
      { op: 'remove', prefix: '/' },
      { op: 'revoke', lease: 1 },
      txn({ op: 'remove', prefix: '/' }),
      txn({ op: 'range', ...ALL }),
      { ...txn(), if: [{ ...ALL, exists: true }] },
      txn({ ...txn(), if: [{ ...ALL, exists: true }] }),
    ];
    const store = fill(storeAfter(GRANT), LARGE_COUNT - 2, 'x', 1);
    expect(isStepped(store, EXPIRY)).to.equal(false);
    write(store, set('/a', 'x', { lease: 1 }));
    expect(isStepped(store, EXPIRY), 'the lease itself counts, too').to.equal(true);
    expect(commands.filter(command => isStepped(store, command))).to.deep.equal([]);
    write(store, set('/b', 'x', { lease: 1 }));
    expect(commands.filter(command => isStepped(store, command))).to.deep.equal(commands);
    const singleStep = [
      { op: 'remove', key: '/a' },
      txn({ op: 'remove', key: '/a' }, { op: 'list', prefix: '/' }),
      set('/a'),
    ];
    expect(singleStep.filter(command => isStepped(store, command))).to.deep.equal([]);
  });

  it('a transaction runs in steps if it has over 256 operations, or its cost depends on stored value sizes', () => {
    const txnOfSets = (count: number) => txn(...Array(count).fill(set('/a')));
    const comparesValues = {
      ...txn(),
      if: [
        { key: '/a', exists: true },
        { ...ALL, value: 'x' },
      ],
    };
    const stepped = [
      txnOfSets(257),
      comparesValues,
      txn(comparesValues),
      txn(set('/a'), { op: 'range', ...ALL, by: 'value' }),
      txn(set('/a', '', { keep: 'value' })),
      txn(set('/a', '', { keep: 'both' })),
    ];
    const singleStepCommands = [
      txnOfSets(256),
      {
        ...txn(),
        if: [
          { key: '/a', value: 'x' },
          { ...ALL, exists: true },
        ],
      },
      txn(txn(), { op: 'range', ...ALL, by: 'mod' }, set('/a', 'x', { keep: 'lease' })),
    ];
    expect(
      [...stepped, ...singleStepCommands].filter(command => isStepped(storeAfter(), command)),
    ).to.deep.equal(stepped);
  });

  slow.it('2,048 leases expire in steps of 256, unless the entry limits their number', () => {
    const store = storeAfter(...Array(LARGE_COUNT).fill(GRANT));
    expect(isStepped(store, { ...EXPIRY, most: 512 })).to.equal(false);
    expect(yieldsOf(stepsOf(store, EXPIRY))).to.equal(8);
    expect(store.leases.size).to.equal(0);
  });

  slow.it('2,048 sessions expire in steps of 16', () => {
    const session = { op: 'session', ttl: 1, at: 0 };
    const store = storeAfter(...Array(LARGE_COUNT - 1).fill(session));
    expect(isStepped(store, EXPIRY)).to.equal(false);
    expect(yieldsOf(stepsOf(write(store, session), EXPIRY))).to.equal(128);
    expect(store.sessions.size).to.equal(0);
  });
});

describe('the amount of work per incremental step', () => {
  // A summary of deletions that has room for all of them adds no steps of its own.
  withThresholds({
    longCommandItems: 2_048,
    removalsPerStep: 256,
    visitsPerStep: 1_024,
    deletionSummaryEntries: 1_000_000,
  });

  slow.it('an incremental removal deletes 256 keys per step', () => {
    const yields = (command: object) =>
      yieldsOf(stepsOf(fill(storeAfter(GRANT), LARGE_COUNT, 'x', 1), command));
    expect(yields({ op: 'revoke', lease: 1 })).to.equal(8);
    expect(yields({ op: 'remove', prefix: '/' }), 'a last step finds the range empty').to.equal(9);
  });

  it('one step rolls back 256 keys of a failed transaction, or commits 1,024 keys', () => {
    const yields = (last: object) =>
      yieldsOf(stepsOf(fill(storeAfter(), LARGE_COUNT), txn({ op: 'remove', prefix: '/' }, last)));
    expect(yields(set('/a', 'x', { lease: 9 }))).to.equal(9 + 8);
    expect(yields(set('/a'))).to.equal(9 + 2);
  });

  it('long values make the steps of a transaction shorter', () => {
    const value = 'x'.repeat(16_384);
    const yields = (command: object) => yieldsOf(stepsOf(fill(storeAfter(), 120, value), command));
    expect(yields(txn({ op: 'range', ...ALL, by: 'value', only: 'keys' })), 'sorting and merging').to.equal(
      4 + 3,
    );
    expect(yields({ ...txn(), if: [{ ...ALL, value }] })).to.equal(1);
    expect(yields({ ...txn(), if: [{ ...ALL, value: 'y', is: '<' }] })).to.equal(0);
    expect(yields(txn(...Array(15).fill(set('/00000', '', { keep: 'value' }))))).to.equal(1);
    const withPlainSets = txn(set('/00000', '', { keep: 'value' }), ...Array(15).fill(set('/00000', value)));
    expect(yields(withPlainSets)).to.equal(0);
  });

  slow.it('a step of a read examines 1,024 keys or events, and sorts 256 keys', () => {
    const store = fill(storeAfter(set('a')), LARGE_COUNT + 100);
    const yields = (query: object) => yieldsOf(readRangeInSteps(store, { op: 'range', ...ALL, ...query }));
    expect(yields({ minMod: 9 })).to.equal(2);
    expect(yields({ minMod: 1, limit: 1 }), 'a full page ends the scan').to.equal(0);
    expect(yields({ limit: 1, rev: 1 })).to.equal(2);
    expect(yields({ limit: 1, by: 'mod' })).to.equal(8);
  });

  it('a step of a transaction checks 1,024 keys, or runs 128 operations', () => {
    const store = fill(storeAfter(), LARGE_COUNT);
    expect(yieldsOf(stepsOf(store, { ...txn(), if: [{ ...ALL, exists: true }] }))).to.equal(2);
    expect(yieldsOf(stepsOf(store, txn(...Array(300).fill({ op: 'get', key: '/a' }))))).to.equal(2);
  });

  it('the work meter charges 2,048 characters the same as one key', () => {
    const meter = new WorkMeter();
    expect([meter.endsStep(1_022, 2_048), meter.endsStep(0, 2_048), meter.endsStep(1)]).to.deep.equal([
      false,
      true,
      false,
    ]);
  });

  it('a bounded work meter rejects the first key or character over its limits, and an unbounded meter never rejects', () => {
    const reasons = (meter: WorkMeter) =>
      [
        meter.chargeKeys(MAX_SCANNED_KEYS),
        meter.chargeCharacters(MAX_VALUE_CHARACTERS),
        meter.chargeKeys(1),
        meter.chargeCharacters(1),
      ].map(rejected => rejected?.reason);
    expect(reasons(new WorkMeter(true))).to.deep.equal([
      undefined,
      undefined,
      'tooManyKeysScanned',
      'tooMuchValueWork',
    ]);
    expect(reasons(new WorkMeter())).to.deep.equal(Array(4).fill(undefined));
  });
});
