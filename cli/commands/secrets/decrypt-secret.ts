import { hasCode } from '../../../client/errors.ts';
import { decryptToken, tokenPartsOf } from '../../../client/tooling/apply/tokens.ts';
import { assertPrivateOutput } from '../../files/readable-file.ts';
import { readSourceOf } from '../../manifest/layer-files.ts';
import { Problems } from '../../manifest/problems.ts';
import { describeFault } from '../../manifest/secret-faults.ts';
import { locate } from '../../manifest/source-file.ts';
import { identityOptionOf } from '../../options/identity.ts';
import { reportNoResult } from '../../program/command-context.ts';
import { UsageError } from '../../program/command-spec.ts';
import { print, write } from '../../program/output.ts';
import type { SecretsInvocation } from './flags.ts';
import { resolveSecretKey } from './secret-key.ts';

const COMMAND = 'secrets decrypt';

export async function decryptSecret(invocation: SecretsInvocation): Promise<number> {
  if (invocation.flags.write) throw new UsageError(`${COMMAND}: --write is only for secrets encrypt`);
  const problems = new Problems(COMMAND);
  const { key, layer, path } = await resolveSecretKey(invocation, problems);
  const { identity } = identityOptionOf(invocation);
  if (identity === undefined)
    throw new UsageError(`${COMMAND}: name the file with the secret key in --identity or RAFTLINE_IDENTITY`);
  const source = (await readSourceOf(layer, problems)) ?? problems.stop();
  const location = `${COMMAND}: ${locate(source, path)}`;
  const token = [...source.texts]
    .flatMap(([name, text]) => tokenPartsOf(name, text))
    .find(part => part.key === path);
  if (token === undefined) {
    const bases = source.members.has(path) ? [] : layer.bases.map(({ prefix }) => prefix);
    const hint = bases.length === 0 ? '' : `; for an inherited secret, name its key in ${bases.join(' or ')}`;
    return reportNoResult(invocation, `${location}: there is no token for ${key}${hint}`);
  }
  const secret = await decryptToken({ ...token, key }, identity).catch(error => {
    throw hasCode(error, 'BAD_REQUEST') ? new UsageError(`${location}: ${error.message}`) : error;
  });
  if (secret === undefined)
    throw new UsageError(`${location}: ${describeFault(layer, { key, code: 'damaged' })}`);
  assertPrivateOutput([key]);
  if (invocation.flags.json) await print(JSON.stringify({ secret }));
  // Add a newline only to a single-line secret, since `secrets encrypt` strips it again only there.
  else await write(/[\r\n]/.test(secret) ? secret : `${secret}\n`);
  return 0;
}
