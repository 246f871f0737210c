import { scryptSync } from 'node:crypto';

const SALT_BASE64 = 'c2FsdHNhbHRzYWx0c2FsdA';

/** A password hash with the lowest cost that nodes accept, since tests log in often. */
export function cheapHash(password: string): string {
  const hash = scryptSync(password, Buffer.from(SALT_BASE64, 'base64'), 32, { N: 1_024, r: 8, p: 1 });
  return `$scrypt$ln=10,r=8,p=1$${SALT_BASE64}$${hash.toString('base64').replaceAll('=', '')}`;
}
