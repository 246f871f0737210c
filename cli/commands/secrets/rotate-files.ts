/* `raftline secrets rotate --file`. It replaces tokens in the bytes of a file, so comments and the encoding stay. */
import { realpathSync } from 'node:fs';
import { hasCode } from '../../../client/errors.ts';
import { outdatedTokensOf, rotateToken } from '../../../client/tooling/apply/tokens.ts';
import { stageIfChanged } from '../../files/atomic-file.ts';
import { describeFault, locateKey, readSourceOf } from '../../manifest/layer-files.ts';
import { type Layer, readManifest } from '../../manifest/manifest.ts';
import { Problems } from '../../manifest/problems.ts';
import { encodeLike, type SourceFile } from '../../manifest/source-file.ts';
import { identityOptionOf } from '../../options/identity.ts';
import { printConfirmation } from '../../program/command-context.ts';
import { UsageError } from '../../program/command-spec.ts';
import { formatCount, print } from '../../program/output.ts';
import type { SecretsInvocation } from './flags.ts';

interface RotatedFile {
  readonly layer: Layer;
  readonly bytes: Buffer;
  readonly count: number;
}

export async function rotateFiles(invocation: SecretsInvocation): Promise<number> {
  const { identity } = identityOptionOf(invocation);
  if (invocation.args.length > 1) throw new UsageError('secrets rotate: give either a PREFIX or --file');
  if (identity === undefined)
    throw new UsageError('secrets rotate: --file needs an --identity that can read the old tokens');
  const problems = new Problems('secrets rotate');
  const files = new Map<string, RotatedFile>();
  for (const layer of (await readManifest(invocation, problems)).layers) {
    const source = await readSourceOf(layer, problems);
    if (source === undefined) continue;
    const path = realpathSync(layer.file);
    const [other, rotated] = [files.get(path), await rotateFile(layer, source, identity, problems)];
    if (other !== undefined && other.count + rotated.count > 0 && !haveSameRecipients(layer, other.layer))
      problems.add(
        layer.location,
        `${other.layer.prefix} has the same file, but other recipients; give each layer its own file`,
      );
    files.set(path, rotated);
  }
  problems.stopIfAny();
  const changed = [...files.values()].filter(({ count }) => count > 0);
  for (const { layer, bytes, count } of changed) {
    stageIfChanged(layer.file, bytes)?.commit();
    if (invocation.flags.json) await print(JSON.stringify({ file: layer.file, encrypted: count }));
    await printConfirmation(invocation, `${layer.file}: ${formatCount(count, 'token')} replaced`);
  }
  if (changed.length === 0) await printConfirmation(invocation, 'all tokens are up to date');
  return 0;
}

function haveSameRecipients(a: Layer, b: Layer): boolean {
  return String(a.recipients.toSorted()) === String(b.recipients.toSorted());
}

async function rotateFile(
  layer: Layer,
  source: SourceFile,
  identity: string,
  problems: Problems,
): Promise<RotatedFile> {
  const { prefix, recipients } = layer;
  const outdated = [...source.texts].flatMap(([path, text]) =>
    outdatedTokensOf(prefix + path, text, recipients),
  );
  const distinct = new Map(outdated.map(token => [token.text, token]));
  // In Latin-1, each character is one byte.
  let content = source.bytes.toString('latin1');
  const spell = (token: string): string => encodeLike(source, token).toString('latin1');
  for (const old of distinct.values()) {
    const report = (message: string): void => problems.add(locateKey({ prefix, source }, old.key), message);
    try {
      const token = recipients.length === 0 ? undefined : await rotateToken(old, identity, recipients);
      if (token === undefined) report(describeFault(layer, { key: old.key, code: 'damaged' }));
      else if (content.includes(spell(old.text))) content = content.replaceAll(spell(old.text), spell(token));
      else report(`${old.key} has a token with escapes or line breaks; write it as one word`);
    } catch (error) {
      if (!hasCode(error, 'BAD_REQUEST')) throw error;
      report(error.message);
    }
  }
  return { layer, bytes: Buffer.from(content, 'latin1'), count: distinct.size };
}
