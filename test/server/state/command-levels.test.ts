import { expect } from 'chai';
import {
  describeUnknownCommand,
  featuresAboveLevel,
  isCommand,
  MAX_FEATURE_LEVEL,
  OutdatedVersionError,
  parseLevelHold,
  requiredFeatureLevel,
} from '../../../server/state/command-levels.ts';
import { needsTime } from '../../../server/state/commands.ts';
import type { WriteRequest } from '../../../src/wire/ops.ts';
import { set, txn } from './stores.ts';

describe('classifying log entries', () => {
  it('only writes and the leader’s internal commands count as state machine commands', () => {
    const commands = ['set', 'time', 'refused', 'upgrade'].map(op => ({ op }));
    const others = [null, 'set', {}, { op: 'configure' }, { op: 'get' }];
    expect([...commands, ...others].filter(isCommand)).to.deep.equal(commands);
  });

  it('a malformed part of a command has an unknown feature level', () => {
    for (const part of [null, 'x']) {
      const commands = [
        txn(part),
        set('/a', 'x', { if: [part] }),
        { op: 'set-role', role: 'r', limits: part },
      ];
      expect(commands.map(requiredFeatureLevel)).to.deep.equal(Array(3).fill(Number.POSITIVE_INFINITY));
    }
  });

  it('the error for an unsupported entry says whether its feature level, command or field is unknown', () => {
    const upgrade = (level: number) => ({ op: 'upgrade', level, version: '9.0.0' });
    expect(describeUnknownCommand(upgrade(MAX_FEATURE_LEVEL + 1))).to.include(
      'which raftline 9.0.0 supports',
    );
    expect(describeUnknownCommand(upgrade(MAX_FEATURE_LEVEL))).to.include('"upgrade" with a field');
    expect(describeUnknownCommand({ op: 'fly', level: MAX_FEATURE_LEVEL + 1 })).to.include(
      'the command "fly"',
    );
    expect(String(new OutdatedVersionError('n1', 'why'))).to.match(
      /^Outdated: n1 is stopping with its data intact/,
    );
  });

  it('the features above a held level are listed as operations and fields, excluding session fields', () => {
    expect(featuresAboveLevel(MAX_FEATURE_LEVEL)).to.deep.equal([]);
    expect(featuresAboveLevel(2)).to.include('set-user');
    expect(featuresAboveLevel(3)).to.include('set-role limits').and.not.include('set-user');
    expect(featuresAboveLevel(1).filter(name => /^set( key| answered)?$|^get/.test(name))).to.deep.equal([]);
  });

  it('a feature level hold needs both a level and a start time', () => {
    const holds = [{ level: 4, since: 1 }, { level: 4 }, { since: 1 }, null].map(parseLevelHold);
    expect(holds).to.deep.equal([{ level: 4, since: 1 }, undefined, undefined, undefined]);
  });

  it('a write is timestamped if it starts or extends a lease or a session', () => {
    const add = { op: 'add', key: '/n' };
    const timed = [
      { op: 'grant', ttl: 1 },
      set('/a', 'x', { session: 1 }),
      { ...add, ttl: 1 },
      txn(add, { ...add, ttl: 1 }),
    ];
    const untimed = [set('/a'), add, txn(add)];
    expect(([...timed, ...untimed] as WriteRequest[]).filter(needsTime)).to.deep.equal(timed);
  });
});
