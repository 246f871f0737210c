import { readSmallFile } from '../../src/files/small-file.ts';
import { describeSystemError } from '../../src/files/system-errors.ts';
import { decodeTextFile } from '../../src/files/text-file.ts';
import { RaftlineError, rejectRequest } from '../../src/wire/errors.ts';

export interface Login {
  readonly user: string;
  /** The current password. If it comes from a file, it may change while the client runs. */
  password(): string;
  /** True if the password does not come from a file, so that only a restart can replace it. */
  readonly isFixed?: boolean;
}

/** The beginning of an address: the protocol and the user, which are both optional. */
const SCHEME_AND_USER = /^\s*(?:[a-z]+:\/\/)?(?:(.*)@)?/i;

/** The user that an address names, as in `raftline://app@host:7001`. Throws when there is a password as well. */
export function parseAddressUser(address: string): string | undefined {
  const user = SCHEME_AND_USER.exec(address)?.[1];
  if (user?.includes(':')) {
    // A password in an address would be visible to other users in the process list.
    const hint = 'set RAFTLINE_PASSWORD or RAFTLINE_PASSWORD_FILE, or give the option "password"';
    rejectRequest('BAD_REQUEST', `an address cannot contain a password: ${hint}`);
  }
  return user;
}

export function withoutUser(address: string): string {
  return address.replace(/^(\s*(?:[a-z]+:\/\/)?).*@/i, '$1');
}

/**
 * The user defaults to `RAFTLINE_USER`, and the password to `RAFTLINE_PASSWORD` or the first line of
 * `RAFTLINE_PASSWORD_FILE`. Undefined if there is no user, or `explicitUser` is empty.
 */
export function resolveLogin(
  explicitUser: string | undefined,
  explicitPassword: string | undefined,
): Login | undefined {
  const { RAFTLINE_USER, RAFTLINE_PASSWORD, RAFTLINE_PASSWORD_FILE: file } = process.env;
  const user = explicitUser ?? RAFTLINE_USER;
  if (!user) return undefined;
  const password = explicitPassword ?? promptedPassword ?? (RAFTLINE_PASSWORD || undefined);
  if (password !== undefined) return { user, password: () => password, isFixed: true };
  if (file) return loginFromFile(user, file);
  const hint = 'set RAFTLINE_PASSWORD or RAFTLINE_PASSWORD_FILE';
  rejectRequest('BAD_REQUEST', `the password of the user ${user} is missing: ${hint}`);
}

/** Reads the file at once, and again for each login. */
export function loginFromFile(user: string, path: string): Login {
  let lastPassword = readPasswordFile(path);
  const password = () => {
    try {
      lastPassword = readPasswordFile(path);
    } catch {
      // The file may be in the middle of being replaced, so keep the previous password.
    }
    return lastPassword;
  };
  return { user, password };
}

/** Reads only the first line, since editors and secret stores append a newline. */
function readPasswordFile(path: string): string {
  try {
    return decodeTextFile(readSmallFile(path), `the password file ${path}`).split(/\r?\n/, 1)[0] ?? '';
  } catch (error) {
    if (error instanceof RaftlineError) throw error;
    rejectRequest('BAD_REQUEST', `the password file ${describeSystemError(error as Error, path)}`);
  }
}

/** A password that was typed at the terminal. It is not put into the environment, which child processes inherit. */
let promptedPassword: string | undefined;

export function hasPromptedPassword(): boolean {
  return promptedPassword !== undefined;
}

export function setPromptedPassword(password: string): void {
  promptedPassword = password;
}

/** The value of the metadata `authorization` for calls over gRPC. */
export function basicAuthHeader(user: string, password: string): string {
  return `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`;
}
