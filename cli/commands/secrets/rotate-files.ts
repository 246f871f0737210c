/* `raftline secrets rotate --file`. It replaces tokens in the text of a file, so comments and the encoding stay. */
import { realpathSync } from 'node:fs';
import { hasCode } from '../../../client/errors.ts';
import { isToken, rotateToken, tokenPartsOf, type ValuePart } from '../../../client/tooling/apply/tokens.ts';
import { digestOf, parseToken } from '../../../config/document/token.ts';
import { stageIfChanged } from '../../files/atomic-file.ts';
import { locateKey, readSourceOf } from '../../manifest/layer-files.ts';
import { type Layer, readManifest } from '../../manifest/manifest.ts';
import { Problems } from '../../manifest/problems.ts';
import { describeFault } from '../../manifest/secret-faults.ts';
import { lineOf, type SourceFile } from '../../manifest/source-file.ts';
import { identityOptionOf } from '../../options/identity.ts';
import { printConfirmation } from '../../program/command-context.ts';
import { UsageError } from '../../program/command-spec.ts';
import { formatCount, print, printError } from '../../program/output.ts';
import { DocumentTexts } from './document-texts.ts';
import type { SecretsInvocation } from './flags.ts';

const COMMAND = 'secrets rotate';

/** A file, and the tokens that its layers read. */
interface TokenFile {
  readonly path: string;
  readonly texts: DocumentTexts;
  /** By document and token. The same token in another document may be that of another layer. */
  readonly uses: Map<string, [TokenUse, ...TokenUse[]]>;
}

interface TokenUse {
  readonly layer: Layer;
  readonly token: ValuePart;
  readonly document: number;
  readonly location: string;
}

export async function rotateFiles(invocation: SecretsInvocation): Promise<number> {
  const { identity } = identityOptionOf(invocation);
  if (invocation.args.length > 1) throw new UsageError(`${COMMAND}: give either a PREFIX or --file`);
  if (identity === undefined)
    throw new UsageError(`${COMMAND}: --file needs an --identity that can read the old tokens`);
  const problems = new Problems(COMMAND);
  const { layers } = await readManifest(invocation, problems);
  const changed = new Map<TokenFile, TokenUse[]>();
  for (const file of await readTokenFiles(layers, problems)) {
    const outdated = findOutdated(file, problems);
    for (const use of outdated) {
      const problem = await replaceToken(file, use, identity);
      if (problem !== undefined) problems.add(use.location, problem);
    }
    if (outdated.length > 0) changed.set(file, outdated);
  }
  problems.stopIfAny();
  for (const [file, replaced] of changed) {
    stageIfChanged(file.path, file.texts.toBytes())?.commit();
    if (invocation.flags.json) await print(JSON.stringify({ file: file.path, encrypted: replaced.length }));
    await printConfirmation(invocation, `${file.path}: ${formatCount(replaced.length, 'token')} replaced`);
    warnOfUnreadTokens(file, replaced);
  }
  if (changed.size === 0) await printConfirmation(invocation, 'all tokens are up to date');
  return 0;
}

async function readTokenFiles(layers: readonly Layer[], problems: Problems): Promise<TokenFile[]> {
  const files = new Map<string, TokenFile>();
  for (const layer of layers) {
    const source = await readSourceOf(layer, problems);
    if (source === undefined) continue;
    const realPath = realpathSync(layer.file);
    const file: TokenFile = files.get(realPath) ?? {
      path: layer.file,
      texts: await DocumentTexts.of(source),
      uses: new Map(),
    };
    files.set(realPath, file);
    for (const use of tokenUsesOf(layer, source, file.texts)) {
      const id = idOf(use.document, use.token.text);
      file.uses.set(id, [use, ...(file.uses.get(id) ?? [])]);
    }
  }
  return [...files.values()];
}

function* tokenUsesOf(layer: Layer, source: SourceFile, texts: DocumentTexts): Generator<TokenUse> {
  const { prefix } = layer;
  const holders = [...source.members].flatMap(([path, { node }]) =>
    typeof node === 'string' && isToken(node) ? { text: node, line: lineOf(source, path) ?? 1 } : [],
  );
  for (const [path, value] of source.texts)
    for (const token of tokenPartsOf(prefix + path, value)) {
      const location = locateKey({ prefix, source }, token.key);
      const lines = holders.filter(({ text }) => text.includes(token.text)).map(({ line }) => line);
      // A token with escapes has no holder, and is reported when its turn comes.
      for (const line of lines.length > 0 ? lines : [1])
        yield { layer, token, document: texts.documentAt(line), location };
    }
}

/** One use of each token that is damaged, or is for other recipients. */
function findOutdated({ uses }: TokenFile, problems: Problems): TokenUse[] {
  const recipientsOf = ({ layer }: TokenUse): string => digestOf(layer.recipients);
  return [...uses.values()].flatMap(readers => {
    const use = readers.findLast(use => parseToken(use.token.text)?.recipientsDigest !== recipientsOf(use));
    const other = use && readers.find(other => recipientsOf(other) !== recipientsOf(use));
    if (use === undefined || other === undefined) return use ?? [];
    problems.add(
      use.location,
      `${use.token.key} shares its token with ${other.layer.prefix}, which has other recipients; give each layer its own token, in its own file or in a document for its profile`,
    );
    return [];
  });
}

/** Resolves with the reason if that is not possible. */
async function replaceToken(
  { texts }: TokenFile,
  { layer, token: old, document }: TokenUse,
  identity: string,
): Promise<string | undefined> {
  const { recipients } = layer;
  try {
    const token = recipients.length === 0 ? undefined : await rotateToken(old, identity, recipients);
    if (token === undefined) return describeFault(layer, { key: old.key, code: 'damaged' });
    if (texts.replaceAll(document, old.text, token)) return undefined;
    return `${old.key} has a token with escapes or line breaks; write it as one word`;
  } catch (error) {
    if (!hasCode(error, 'BAD_REQUEST')) throw error;
    return error.message;
  }
}

/** The recipients of a profile without a layer are unknown. Its secrets would be lost with the old key. */
function warnOfUnreadTokens({ path, texts, uses }: TokenFile, replaced: readonly TokenUse[]): void {
  const oldDigests = new Set(replaced.map(({ token }) => parseToken(token.text)?.recipientsDigest));
  for (const { document, line, token } of texts.tokensBefore()) {
    if (oldDigests.has(parseToken(token)?.recipientsDigest) && !uses.has(idOf(document, token)))
      printError(
        `${COMMAND}: warning: ${path}:${line}: no layer reads this token, so it still needs the old key; give its profile a layer and run this again, or remove it`,
      );
  }
}

function idOf(document: number, token: string): string {
  return `${document} ${token}`;
}
