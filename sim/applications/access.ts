import { type Client, ClientError, connect } from '../../client/client.ts';
import type { Machine } from './machine.ts';
import { ROOT_LOGIN, type Run } from './run.ts';

export const APPLICATION_LOGIN = { user: 'app', password: 'the password of the applications' };
const GUEST_LOGIN = { user: 'guest', password: 'the password of the guest' };
const RECONNECT_MS = 1_000;
const LOGIN_TIMEOUT_MS = 20_000;

/** Creates the users, and turns access control on. The applications may use all keys, and nothing else. */
export async function enableAccessControl(client: Client): Promise<void> {
  await client.request('set-user', { ...ROOT_LOGIN, all: true });
  await client.request('set-role', { role: 'app', read: [''], write: [''] });
  await client.request('set-role', { role: 'guest', read: ['/guest/'] });
  await client.request('set-user', { ...APPLICATION_LOGIN, roles: ['app'] });
  await client.request('set-user', { ...GUEST_LOGIN, roles: ['guest'] });
  await client.request('access', { on: true });
}

/**
 * Changes a role, after which every watch has its permission checked again. Then a client without the permission, or
 * with an old password, tries to read a key of the applications.
 */
export async function changeAccess(run: Run, root: Client, addresses: readonly string[]): Promise<void> {
  const { rng } = run;
  const login = rng.pick([GUEST_LOGIN, { ...APPLICATION_LOGIN, password: 'an old password' }, { user: '' }]);
  const guest = connect(addresses, { ...login, tls: false });
  try {
    await root.request('set-role', { role: 'guest', read: [`/guest/${rng.below(3)}`] });
    run.count('role change', ROOT_LOGIN.user);
    await guest.get('/started');
    run.check('a read needs its permission', false, `"${login.user}" has read /started`);
  } catch (error) {
    if (!(error instanceof ClientError)) throw error;
  } finally {
    await guest.close();
  }
}

/** Replaces a password that the nodes have shared. The old one then reads nothing, and the new one is never refused. */
export async function changePassword(run: Run, root: Client, addresses: readonly string[]): Promise<void> {
  const user = `temporary-${Math.round(run.now)}`;
  const readWith = async (password: string): Promise<string> => {
    await using client = run.connect(addresses, { user, password });
    return await client.get('/started').then(
      () => 'a value',
      (error: ClientError) => error.code,
    );
  };
  try {
    for (const password of ['old', 'new']) await root.request('set-user', { user, password, roles: ['app'] });
  } catch (error) {
    if (error instanceof ClientError) return;
    throw error;
  }
  run.count('password change', user);
  const [withOld, withNew] = await Promise.all([readWith('old'), readWith('new')]);
  run.check('a replaced password reads nothing', withOld !== 'a value', user);
  run.check('a new password is not refused', withNew !== 'UNAUTHENTICATED', user);
}

/** Restarts a node of a healthy cluster, in which every node knows the password of root. */
export async function checkLoginAfterRestart(run: Run, members: readonly Machine[]): Promise<void> {
  const readAt = async ({ address }: Machine): Promise<void> => {
    await using client = run.connect([address], { timeout: LOGIN_TIMEOUT_MS });
    await client.get('/started');
  };
  await Promise.all(members.map(readAt));
  const machine = run.rng.pick(members);
  await machine.suffer(run.rng.pick(['node kill', 'node restart'] as const), async () => {}, []);
  await run.sleep(RECONNECT_MS);
  await readAt(machine);
  run.check('a restarted node hashes no known password', machine.hashCount === 0, machine.options.id);
}
