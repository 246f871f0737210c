import { statSync } from 'node:fs';
import { join } from 'node:path';
import { DataDirectory } from '../../src/disk/data-directory.ts';
import { DISK, FILE_MODE } from '../../src/disk/file-system.ts';
import { resetFileIn } from '../../src/node/user-reset.ts';
import { hashOf } from '../../src/net/logins.ts';
import { isSystemError, systemWords } from '../../src/wire/errors.ts';
import { accountName } from '../../src/wire/fields.ts';
import { Draft } from '../files/files.ts';
import { complain, endWithOutput, print } from '../program/output.ts';
import { UsageError, type Verb } from '../program/verb.ts';
import { newPassword } from './access.ts';

export const resetUser: Verb = {
  name: 'reset-user',
  about: 'sets a new password when nobody can log in as a user with --all',
  usage: 'reset-user NAME --data DIR',
  details: `Run this on the machine of a node, as the owner of its data directory. It asks for a password, or reads the first line of
standard input. When the node is started again, it creates the user for the whole cluster, with all rights. Access control
stays on, and other users are not affected.

  raftline reset-user me --data /var/lib/raftline
  systemctl restart raftline`,
  flags: { data: { type: 'string', value: 'DIR', about: 'the data directory of any member' } },
  words: [1, 1],
  async run({ words: [name], flags: { data } }) {
    endWithOutput();
    if (typeof data !== 'string' || data === '')
      throw new UsageError('reset-user: --data is missing: name the data directory of a node');
    const user = accountName.check(name, 'NAME', 0);
    try {
      const identity = new DataDirectory(DISK, data).readIdentity();
      if (identity === undefined)
        throw new UsageError(`reset-user: ${data} is not the data directory of a node`);
      const password = await newPassword(user);
      if (password === '') throw new UsageError('reset-user: the password is empty: nothing was changed');
      const request = { op: 'set-user', user, hash: await hashOf(password), all: true };
      const draft = new Draft(resetFileIn(data), FILE_MODE);
      draft.write(Buffer.from(JSON.stringify(request)));
      // The node may run as another system user than this command, and must be able to read the file.
      draft.belongLike(statSync(join(data, 'node.json')));
      draft.keep();
      await print(
        `start ${identity.node} again: then ${user} can log in with this password, and has all rights`,
      );
      return 0;
    } catch (error) {
      if (!isSystemError(error)) throw error;
      complain(`reset-user: ${systemWords(error, data)}`);
      return 2;
    }
  },
};
