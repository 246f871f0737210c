import { isDeepStrictEqual } from 'node:util';
import { expect } from 'chai';
import { UNBOUNDED_HISTORY } from '../../server/state/history.ts';
import { readStore } from '../../server/state/queries.ts';
import { Store } from '../../server/state/store.ts';
import { checkState } from '../../sim/checks/check-state.ts';
import { compareStrings } from '../../sim/model/keys.ts';
import { abbreviate, type ExpectedReply, matches } from '../../sim/model/replies.ts';
import { tryOut } from '../../sim/model/trial.ts';
import type { Outcome } from '../../src/wire/reply.ts';
import { full, IS_MUTATION_RUN, long, sampleSeeds } from '../shared/long.ts';
import { applyLikeNode, LEVELS, startLog, type Workload } from './generated-log.ts';

const COMMANDS_PER_STATE_CHECK = 20;

/** Applies a random log to the store and the model, with a read after each command. Returns the error codes seen. */
function compareWithModel(workload: Workload): Set<string> {
  const { model, generator } = startLog(workload);
  const store = new Store(undefined, UNBOUNDED_HISTORY);
  const codes = new Set<string>();
  for (let index = 1; index <= workload.length; index += 1) {
    const context = `entry ${index} of seed ${workload.seed}`;
    const check = (request: object, outcome: Outcome, expected: ExpectedReply): void => {
      if (!outcome.ok) {
        const { code, resource, limit } = outcome.error;
        codes.add(code).add(`${code} ${resource ?? limit}`);
      }
      const hasNoOtherFields = ({ fields }: ExpectedReply) =>
        !outcome.ok || Object.keys(outcome).length === Object.keys(fields).length + 1;
      const allowed = [expected, expected.alternative ?? expected];
      if (allowed.some(reply => matches(outcome, reply) && hasNoOtherFields(reply))) return;
      expect.fail(
        `${context}: ${abbreviate(request)}\nstore: ${abbreviate(outcome)}\nmodel: ${abbreviate(expected)}`,
      );
    };
    const command = generator.next();
    const { rev: previous } = model;
    check(command, applyLikeNode(store, command), model.apply(command).reply);
    for (let rev = previous + 1; rev <= model.rev; rev += 1) {
      const events = [...(store.history.at(rev) ?? [])].sort((a, b) => compareStrings(a.key, b.key));
      const expected = model.keys.changesOf(rev).map(({ key, after, before }) => ({
        key,
        entry: after.value === null ? undefined : after,
        prev: before.value === null ? undefined : before,
      }));
      if (!isDeepStrictEqual(events, expected)) expect(events, context).to.deep.equal(expected);
    }
    const read = generator.requests.read();
    const login = generator.requests.login(read);
    // The model has no audit log, from which this bound comes.
    const { recipientsRev: _, ...reply } = { recipientsRev: 0, ...readStore(store, read, login) };
    check({ ...read, login }, reply, model.read(read, login));
    if (index % COMMANDS_PER_STATE_CHECK === 0) checkState(context, store, model);
  }
  return codes;
}

describe('the store compared with a reference model', () => {
  for (const level of LEVELS) {
    long.unless(level === LEVELS.at(-1) || IS_MUTATION_RUN)(
      `the store agrees with the model for random commands and reads at feature level ${level}`,
      () => {
        compareWithModel({ seed: level, length: 500, level });
      },
    );
  }

  long.unless(IS_MUTATION_RUN)(
    'random commands reach every error of the store, and agree with the model',
    () => {
      let missing = [
        ...['BAD_REQUEST', 'TOO_LARGE', 'CONFLICT', 'COMPACTED', 'FUTURE_REV', 'KEY_NOT_FOUND'],
        ...['LEASE_EXISTS', 'LEASE_NOT_FOUND', 'SESSION_EXPIRED', 'UNAUTHENTICATED', 'DENIED'],
        ...['keys', 'bytes', 'leases', 'sessions'].map(resource => `LIMIT_REACHED ${resource}`),
      ];
      // Any change to the generator or the model changes what a seed reaches.
      for (let seed = 11; seed <= 14 || (missing.length > 0 && seed <= 30); seed += 1) {
        const codes = compareWithModel({ seed, length: 1_000 });
        missing = missing.filter(code => !codes.has(code));
      }
      expect(missing).to.deep.equal([]);
    },
  );

  long.it('the store agrees with the model for values of up to 1 MB', () => {
    compareWithModel({ seed: 21, length: 200, largeShare: 0.15 });
  });

  long.it('the store agrees with the model for ranges with hundreds of keys', () => {
    compareWithModel({ seed: 24, length: 80, bulkShare: 0.15 });
  });

  long.it('the store agrees with the model for ranges with thousands of keys', () => {
    compareWithModel({ seed: 22, length: 200, bulkShare: 0.5 });
  });

  full.it('the store agrees with the model for transactions that reach the work limits', function () {
    this.timeout(300_000);
    let missing = [`TOO_LARGE ${2 ** 21}`, `TOO_LARGE ${2 ** 32}`];
    for (let seed = 24; missing.length > 0 && seed <= 30; seed += 1) {
      const codes = compareWithModel({ seed, length: 150, heavyShare: 0.08 });
      missing = missing.filter(code => !codes.has(code));
    }
    expect(missing).to.deep.equal([]);
  });

  it('a trial gives a key with a TTL the lease that it would get, and grants none', () => {
    const { model } = startLog({ seed: 1, length: 0 });
    const then = [
      { op: 'set', key: '/a', value: '', ttl: 2 },
      { op: 'set', key: '/b', value: '', ttl: 2, if: [{ key: '/a', lease: 1 }] },
    ] as const;
    expect(tryOut(model, { op: 'txn', then }, () => model.keys.get('/b').lease)).to.equal(2);
    expect(model.nextLeaseId()).to.equal(1);
  });

  long.it('the store agrees with the model for additional random seeds', function () {
    this.timeout(300_000);
    for (const seed of sampleSeeds(100, 109, 3)) compareWithModel({ seed, length: 2_000 });
    for (const seed of sampleSeeds(200, 201, 1)) compareWithModel({ seed, length: 400, largeShare: 0.2 });
  });
});
