import { ADDRESS_SEPARATORS } from '../../client/connection/addresses.ts';
import { parseAddressUser, resolveLogin, setPromptedPassword } from '../../client/connection/login.ts';
import { escapeInvisible } from '../../src/wire/text.ts';
import { type Invocation, UsageError } from './command-spec.ts';

/** Reads a line from the terminal without showing it. */
export function promptSecret(question: string): Promise<string> {
  const { stdin, stderr } = process;
  // Disable echo before printing the prompt, or the terminal could echo what a fast user types.
  stdin.setRawMode(true);
  stdin.setEncoding('utf8');
  stdin.resume();
  stderr.write(question);
  return new Promise(resolve => {
    let text = '';
    const onInput = (input: string): void => {
      for (const character of input) {
        if (character === '\u0003') process.exit(130);
        if (character === '\r' || character === '\n' || character === '\u0004') {
          stdin.off('data', onInput);
          stdin.setRawMode(false);
          stdin.pause();
          stderr.write('\n');
          resolve(text);
          return;
        }
        text = character === '\u007f' || character === '\b' ? text.slice(0, -1) : text + character;
      }
    };
    stdin.on('data', onInput);
  });
}

/**
 * Sets the login user from the command line for this process and its children. Prompts for the password at the
 * terminal, unless it is set in the environment.
 */
export async function applyLogin({ flags }: Invocation): Promise<void> {
  const address = flags.address ?? process.env.RAFTLINE_ADDRESS ?? '';
  const userName =
    flags.user ??
    address.split(ADDRESS_SEPARATORS).map(parseAddressUser).find(Boolean) ??
    process.env.RAFTLINE_USER;
  if (userName === undefined || userName === '') return;
  process.env.RAFTLINE_USER = userName;
  const { RAFTLINE_PASSWORD, RAFTLINE_PASSWORD_FILE, RAFTLINE_USER } = process.env;
  if (!RAFTLINE_PASSWORD && !RAFTLINE_PASSWORD_FILE && process.stdin.isTTY)
    setPromptedPassword(await promptSecret(`Password for ${escapeInvisible(RAFTLINE_USER)}: `));
  try {
    resolveLogin(undefined, undefined);
  } catch (error) {
    throw new UsageError((error as Error).message);
  }
}
