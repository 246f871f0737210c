import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { cheapHash } from '../shared/passwords.ts';
import type { TestCluster } from '../shared/test-cluster.ts';

/** Turns access control on. The user `app` may read two prefixes, and has its password in `RAFTLINE_PASSWORD_FILE`. */
export async function setUpOperator(cluster: TestCluster) {
  const root = cluster.client(['n1'], { user: 'root', password: 'root', timeout: 60_000 });
  const file = join(cluster.temporaryDirectory, 'password');
  const operator = {
    root,
    writeFile: (password: string) => writeFileSync(file, `${password}\n`),
    setPassword: (password: string) =>
      root.request('set-user', { user: 'app', hash: cheapHash(password), roles: ['app'] }),
    allow: (...read: string[]) => root.request('set-role', { role: 'app', read }),
    allowWriting: (...write: string[]) => root.request('set-role', { role: 'app', write }),
  };
  await cluster.request('n1', { op: 'set-user', user: 'root', hash: cheapHash('root'), all: true });
  await operator.allow('/app/', '/common/');
  await operator.setPassword('first');
  await root.request('access', { on: true });
  operator.writeFile('first');
  process.env.RAFTLINE_PASSWORD_FILE = file;
  return operator;
}

export type Operator = Awaited<ReturnType<typeof setUpOperator>>;
