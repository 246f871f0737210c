import type { Client } from '../../client/client.ts';
import { openView } from '../../client/tooling/read/reader.ts';
import type { View, ViewOptions } from '../../client/views/view.ts';
import { IDENTITY_FLAG, identityFilesOf, identityOptionOf } from '../options/identity.ts';
import { type Flag, type Invocation, UsageError } from '../program/command-spec.ts';
import { printError } from '../program/output.ts';

export const VIEW_FLAGS = {
  ...IDENTITY_FLAG,
  'cache-file': {
    type: 'string',
    value: 'FILE',
    about: 'keep a copy of the keys in this file, and start from it if the cluster is unavailable',
  },
} as const;

/** The view of `env` or `render`. It follows changes only with `--watch`. `subject` names its keys in warnings. */
export function openCommandView(
  commandName: string,
  subject: string,
  invocation: Invocation<typeof VIEW_FLAGS & { watch: Flag & { type: 'boolean' } }>,
  client: Client,
  reader: Pick<ViewOptions, 'layers' | 'reader' | 'readsEnvironments' | 'findSecrets' | 'endsForRestart'>,
): View {
  const { flags } = invocation;
  const cacheFile = flags['cache-file'];
  if (cacheFile === '') throw new UsageError(`${commandName}: --cache-file needs the path of a file`);
  return openView(client, {
    subject,
    cacheFile,
    ...identityOptionOf(invocation),
    identityFiles: identityFilesOf(invocation),
    ...reader,
    isLive: flags.watch === true,
    onWarning: message => printError(`${commandName}: ${message}`),
  });
}
