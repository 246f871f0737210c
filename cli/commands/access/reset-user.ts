import { statSync } from 'node:fs';
import { join } from 'node:path';
import { currentPlatform } from '../../../client/connection/platform.ts';
import { DataDirectory } from '../../../server/disk/data-directory.ts';
import { FILE_MODE, REAL_FILE_SYSTEM } from '../../../server/disk/file-system.ts';
import { hashPassword } from '../../../server/net/logins.ts';
import { resetFilePath } from '../../../server/node/user-reset.ts';
import { describeSystemError, isSystemError } from '../../../src/files/system-errors.ts';
import { accountName } from '../../../src/wire/fields.ts';
import type { SentRequest } from '../../../src/wire/request-fields.ts';
import { AtomicFile } from '../../files/atomic-file.ts';
import { defineCommand, UsageError } from '../../program/command-spec.ts';
import { exitOnOutputError, print, printError } from '../../program/output.ts';
import { readNewPassword } from './access.ts';

export const resetUser = defineCommand({
  name: 'reset-user',
  about: 'restores administrator access when the password is lost',
  usage: 'reset-user NAME --data DIR',
  details: `Run this as the owner of a node's data directory, and enter a new password. When you restart that
node, it creates the user in the whole cluster, with all permissions. Other users are not affected.`,
  examples: ['raftline reset-user me --data /var/lib/raftline'],
  flags: { data: { type: 'string', value: 'DIR', about: 'the data directory of any member' } },
  arity: [1, 1],
  async run({ args: [name], flags: { data } }) {
    exitOnOutputError();
    if (!data) throw new UsageError('reset-user: missing option --data: give the data directory of a node');
    const user = accountName.check(name, 'NAME', 0);
    try {
      const identity = new DataDirectory(REAL_FILE_SYSTEM, data).readIdentity();
      if (identity === undefined)
        throw new UsageError(`reset-user: ${data} is not the data directory of a node`);
      const password = await readNewPassword(user);
      if (password === '') throw new UsageError('reset-user: the password is empty: nothing was changed');
      const request: SentRequest<'set-user'> = {
        op: 'set-user',
        user,
        hash: await hashPassword(currentPlatform(), password),
        all: true,
      };
      const atomicFile = new AtomicFile(resetFilePath(data), FILE_MODE);
      atomicFile.write(Buffer.from(JSON.stringify(request)));
      // The node may run as another system user than this command, and must be able to read the file.
      atomicFile.copyOwnerAndMode(statSync(join(data, 'node.json')));
      atomicFile.commit();
      await print(
        `start ${identity.node} again: then ${user} can log in with this password, and has all rights`,
      );
      return 0;
    } catch (error) {
      if (!isSystemError(error)) throw error;
      printError(`reset-user: ${describeSystemError(error, data)}`);
      return 2;
    }
  },
});
