/* The connection options of a single line at the prompt. Each takes effect, or is rejected. */
import type { Client } from '../../client/client.ts';
import { hasPromptedPassword } from '../../client/connection/login.ts';
import type { ClientCommand } from '../program/command-context.ts';
import { type Invocation, UsageError } from '../program/command-spec.ts';
import { readOptionalFile } from '../program/optional-file.ts';

/**
 * Throws if a line names other TLS files than the prompt's. They hold for the whole process, and the prompt's own client
 * reads them again whenever it reconnects.
 */
export function checkTlsFlags(commandName: string, { flags }: Invocation): void {
  for (const part of ['ca', 'cert', 'key'] as const) {
    const file = flags[`tls-${part}`];
    const current = process.env[`RAFTLINE_TLS_${part.toUpperCase()}`] ?? '';
    if (file === undefined || file === current) continue;
    if (current !== '' && readOptionalFile(file) === readOptionalFile(current)) continue;
    throw new UsageError(
      `${commandName}: --tls-${part} cannot be changed for one line; pass it to raftline repl, or run the command from a shell`,
    );
  }
}

/** Runs a line that has `--user`, with the password from the environment. `client` is the prompt's own. */
export async function runAsUser(
  user: string,
  command: ClientCommand,
  invocation: Invocation,
  client: Client,
): Promise<number> {
  const { RAFTLINE_USER, RAFTLINE_PASSWORD, RAFTLINE_PASSWORD_FILE } = process.env;
  if (user === RAFTLINE_USER) return command.run(invocation);
  // A password that was typed belongs to the prompt's user, and the line editor cannot ask for another.
  if (hasPromptedPassword() || !(RAFTLINE_PASSWORD || RAFTLINE_PASSWORD_FILE)) {
    const current = await client.request('whoami', {}).catch(() => undefined);
    const { user: _, ...flags } = invocation.flags;
    // Without access control, every user has the same permissions.
    if (current?.user === user || current?.access === false) return command.run({ ...invocation, flags });
    throw new UsageError(
      `${command.name}: --user: this prompt has no password for that user; pass --user to raftline repl, or run the command from a shell`,
    );
  }
  // The command may also connect to nodes that it discovers.
  process.env.RAFTLINE_USER = user;
  try {
    return await command.run(invocation);
  } finally {
    if (RAFTLINE_USER === undefined) delete process.env.RAFTLINE_USER;
    else process.env.RAFTLINE_USER = RAFTLINE_USER;
  }
}
