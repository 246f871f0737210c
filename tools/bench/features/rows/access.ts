import assert from 'node:assert/strict';
import { randomBytes, scryptSync } from 'node:crypto';
import { type Fixture, times } from '../fixture.ts';
import type { Row, Work } from '../row.ts';
import type { Store } from '../store.ts';

const PASSWORD = 'correct horse';
const ADMINISTRATOR = 'root';
const REQUESTS_PER_RUN = 200;
const ACCOUNTS_PER_RUN = 10;

interface Accounts {
  readonly users?: number;
  readonly roles?: number;
}

/** Starts a store with access control. Its commands and its `lines` act as the administrator, whose name sorts last. */
async function startWithAccounts(fixture: Fixture, { users = 0, roles = 1 }: Accounts): Promise<Store> {
  const store = await fixture.start();
  // Checking a password of the usual cost would take longer than any work that follows it.
  const hash = cheapHashOf(PASSWORD);
  await store.lines([
    ...times(roles, index => ({ op: 'set-role', role: `role${index}`, write: [`/${fixture.text(6)}/`] })),
    ...times(users, index => ({
      op: 'set-user',
      user: `app${index}`,
      hash,
      roles: [`role${fixture.random.below(roles)}`],
    })),
    { op: 'set-user', user: ADMINISTRATOR, hash, all: true },
    { op: 'auth', user: ADMINISTRATOR, password: PASSWORD },
    { op: 'access', on: true },
  ]);
  Object.assign(store.env, { RAFTLINE_USER: ADMINISTRATOR, RAFTLINE_PASSWORD: PASSWORD });
  return store;
}

function cheapHashOf(password: string): string {
  const salt = randomBytes(16);
  const encode = (bytes: Buffer) => bytes.toString('base64').replaceAll('=', '');
  return `$scrypt$ln=10,r=8,p=1$${encode(salt)}$${encode(scryptSync(password, salt, 32, { N: 1_024 }))}`;
}

/** Writes as a user with these roles, and with one more that allows the writes. */
async function writesWork(store: Store, roles: readonly string[]): Promise<Work> {
  await store.lines([
    { op: 'set-role', role: 'writer', write: ['/app/'] },
    { op: 'set-user', user: 'writer', hash: cheapHashOf(PASSWORD), roles: [...roles, 'writer'] },
    { op: 'auth', user: 'writer', password: PASSWORD },
  ]);
  const requests = times(REQUESTS_PER_RUN, index => ({ op: 'set', key: `/app/${index}`, value: 'on' }));
  return () => store.lines(requests);
}

/** New clients, each of which waits for a `ping` before it sends its password. */
function loginsWork(store: Store, count: number): Work {
  const logIn = async () => {
    await using client = store.connect({ user: ADMINISTRATOR, password: PASSWORD });
    assert.equal((await client.request('whoami', {})).user, ADMINISTRATOR);
  };
  return () => Promise.all(times(count, logIn));
}

export const ACCESS_ROWS: readonly Row[] = [
  {
    feature: 'login',
    via: 'library',
    dimension: 'clients',
    grows: 'input',
    usualSize: 10,
    async setUp(fixture, size) {
      return loginsWork(await startWithAccounts(fixture, {}), size);
    },
  },
  {
    feature: 'login',
    via: 'library',
    dimension: 'users',
    grows: 'unrelated',
    usualSize: 900,
    async setUp(fixture, size) {
      return loginsWork(await startWithAccounts(fixture, { users: size }), 20);
    },
  },
  {
    feature: 'requests that wait for a login',
    via: 'library',
    dimension: 'keys',
    grows: 'input',
    usualSize: 200,
    async setUp(fixture, size) {
      const store = await startWithAccounts(fixture, {});
      const entries = fixture.entries('/app/', size);
      return async () => {
        await using client = store.connect({ user: ADMINISTRATOR, password: PASSWORD });
        await Promise.all(entries.map(([key, value]) => client.set(key, value)));
      };
    },
  },
  {
    feature: 'set with a login',
    via: 'lines',
    dimension: 'users',
    grows: 'unrelated',
    usualSize: 900,
    async setUp(fixture, size) {
      return writesWork(await startWithAccounts(fixture, { users: size }), []);
    },
  },
  {
    feature: 'set with a login',
    via: 'lines',
    dimension: 'roles of the user',
    grows: 'input',
    usualSize: 12,
    async setUp(fixture, size) {
      return writesWork(
        await startWithAccounts(fixture, { roles: size }),
        times(size, index => `role${index}`),
      );
    },
  },
  {
    feature: 'set-user and remove-user',
    via: 'lines',
    dimension: 'users',
    grows: 'unrelated',
    usualSize: 900,
    async setUp(fixture, size) {
      const store = await startWithAccounts(fixture, { users: size });
      const requests = fixture.entries('', ACCOUNTS_PER_RUN).flatMap(([user]) => [
        { op: 'set-user', user, roles: ['role0'] },
        { op: 'remove-user', user },
      ]);
      return () => store.lines(requests);
    },
  },
  {
    feature: 'remove-role',
    via: 'lines',
    dimension: 'users',
    grows: 'unrelated',
    usualSize: 900,
    async setUp(fixture, size) {
      const store = await startWithAccounts(fixture, { users: size });
      const roles = fixture.entries('', ACCOUNTS_PER_RUN).map(([role]) => role);
      return {
        prepare: () =>
          store.lines([
            ...roles.map(role => ({ op: 'set-role', role, read: ['/app/'] })),
            { op: 'set-user', user: 'app0', roles },
          ]),
        work: () => store.lines(roles.map(role => ({ op: 'remove-role', role }))),
      };
    },
  },
  {
    feature: 'users',
    via: 'cli',
    dimension: 'users',
    grows: 'input',
    usualSize: 900,
    async setUp(fixture, size) {
      const store = await startWithAccounts(fixture, { users: size, roles: 10 });
      return async () => assert.equal((await store.run(['users'])).stdout.match(/^app/gm)?.length, size);
    },
  },
  {
    feature: 'roles',
    via: 'cli',
    dimension: 'roles',
    grows: 'input',
    usualSize: 90,
    async setUp(fixture, size) {
      const store = await startWithAccounts(fixture, { users: 900, roles: size });
      return async () => assert.equal((await store.run(['roles'])).stdout.match(/^role\d/gm)?.length, size);
    },
  },
  {
    feature: 'user set',
    via: 'cli',
    dimension: 'users',
    grows: 'unrelated',
    usualSize: 900,
    async setUp(fixture, size) {
      const store = await startWithAccounts(fixture, { users: size });
      return () => store.run(['user', 'set', 'app0', '--roles', 'role0', '--no-password']);
    },
  },
  {
    feature: 'role set',
    via: 'cli',
    dimension: 'roles',
    grows: 'unrelated',
    usualSize: 90,
    async setUp(fixture, size) {
      const store = await startWithAccounts(fixture, { roles: size });
      return () => store.run(['role', 'set', 'role0', '--read', '/app/']);
    },
  },
];
