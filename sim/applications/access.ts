import { type Client, ClientError, connect } from '../../client/client.ts';
import { ROOT_LOGIN, type Run } from './run.ts';

export const APPLICATION_LOGIN = { user: 'app', password: 'the password of the applications' };
const GUEST_LOGIN = { user: 'guest', password: 'the password of the guest' };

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
