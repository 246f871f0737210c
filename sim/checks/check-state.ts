import { isDeepStrictEqual } from 'node:util';
import { OWNER_LOGIN } from '../../server/state/access.ts';
import { entryAfter } from '../../server/state/kept-history.ts';
import { readStore } from '../../server/state/queries.ts';
import type { Store } from '../../server/state/store.ts';
import { compareLeaseIds } from '../model/conditions.ts';
import { ABSENT } from '../model/keys.ts';
import type { Model } from '../model/model.ts';
import { abbreviate } from '../model/replies.ts';
import { violated } from './violation.ts';

/** Checks that a store has the same keys, kept versions, leases, sessions, accounts and quota usage as the model. */
export function checkState(name: string, store: Store, model: Model): void {
  const expect = (subject: string, actual: unknown, expected: unknown): void => {
    if (isDeepStrictEqual(actual, expected)) return;
    const message = `${subject} at ${name}: ${abbreviate(actual)}, not ${abbreviate(expected)}`;
    violated('the applied state is a function of the log alone', message);
  };
  expect(
    'revision, time and level',
    [store.rev, store.time, store.level],
    [model.rev, model.time, model.level],
  );
  expect(
    'the keys',
    [...store.entries('')].map(([key, entry]) => ({ key, ...entry })),
    model.keys.select({}),
  );
  expect(
    'the kept versions',
    [...store.versions.inRange({ from: '', to: undefined })].flatMap(([key, { changes }]) =>
      changes.map(change => {
        const { rev, prev = ABSENT, attribution } = change;
        return {
          key,
          rev,
          before: prev,
          after: entryAfter(store, change) ?? ABSENT,
          message: attribution.message,
        };
      }),
    ),
    model.kept.all(),
  );
  expect(
    'the leases',
    [...store.leases.entries()].map(({ id, ttl, deadline, user }) => [id, ttl, deadline, user]),
    [...model.leases]
      .sort(([a], [b]) => compareLeaseIds(a, b))
      .map(([id, { ttl, renewedAt, owner }]) => [id, ttl, renewedAt + ttl * 1_000, owner]),
  );
  expect(
    'the sessions',
    [...store.sessions.entries()].map(({ id, ttl, used, user, floor, results }) => {
      return [id, ttl, used, user, floor, results.length];
    }),
    [...model.sessions].map(([id, { ttl, renewedAt, owner, cache }]) => {
      return [id, ttl, renewedAt, owner, cache.floor, cache.replies.size];
    }),
  );
  expect('the token key', store.tokenKey, model.tokenKey);
  expect('access control', store.access.isOn, model.accounts.isOn);
  expect(
    'the logins',
    [...store.access.users()].map(([user, { id, login }]) => [user, id, login]),
    [...model.accounts.users].map(([user, { id, login }]) => [user, id, login]).sort(),
  );
  for (const request of [{ op: 'users', usage: true }, { op: 'roles' }, { op: 'policies' }] as const) {
    const { fields } = model.read(request, OWNER_LOGIN);
    // This bound comes from the audit log, which is not replicated state.
    const { recipientsRev: _, ...reply } = { recipientsRev: 0, ...readStore(store, request, OWNER_LOGIN) };
    expect(`the ${request.op}`, reply, { ok: true, ...fields });
  }
}
