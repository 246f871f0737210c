/* `raftline secrets rotate --file`. It replaces tokens in the text of a file, so comments and the encoding stay. */
import { realpathSync } from 'node:fs';
import { hasCode } from '../../../client/errors.ts';
import { rotateToken, tokenPartsOf, type ValuePart } from '../../../client/tooling/apply/tokens.ts';
import { digestOf, parseToken } from '../../../config/document/token.ts';
import { locateKey, readSourceOf } from '../../manifest/layer-files.ts';
import { type Layer, readManifest } from '../../manifest/manifest.ts';
import { Problems } from '../../manifest/problems.ts';
import { describeFault } from '../../manifest/secret-faults.ts';
import { lineOf, type SourceFile } from '../../manifest/source-file.ts';
import { identityOptionOf } from '../../options/identity.ts';
import { printConfirmation } from '../../program/command-context.ts';
import { UsageError } from '../../program/command-spec.ts';
import { formatCount, print, printError } from '../../program/output.ts';
import { DocumentTexts, tokensIn } from './document-texts.ts';
import type { SecretsInvocation } from './flags.ts';
import { writeFiles } from './write-files.ts';

const COMMAND = 'secrets rotate';

/** A file, and the tokens that its layers read. */
interface TokenFile {
  readonly path: string;
  readonly texts: DocumentTexts;
  /** Keyed by document and token, since the same token in another document may belong to another layer. */
  readonly uses: Map<string, TokenUse[]>;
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
  await writeFiles(COMMAND, new Map(changed.keys().map(({ path, texts }) => [path, texts.toBytes()])));
  for (const [file, replaced] of changed) {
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
    for (const use of tokenUsesOf(layer, source, file.texts))
      file.uses.getOrInsert(idOf(use.document, use.token.text), []).push(use);
  }
  return [...files.values()];
}

/** The first use of each token by a layer, in each document that has it. */
function* tokenUsesOf(layer: Layer, source: SourceFile, texts: DocumentTexts): Generator<TokenUse> {
  const { prefix } = layer;
  const documentsByToken = new Map<string, Set<number>>();
  for (const [path, { node }] of source.members)
    for (const text of typeof node === 'string' ? tokensIn(node) : [])
      documentsByToken.getOrInsert(text, new Set()).add(texts.documentAt(lineOf(source, path) ?? 1));
  const firstUses = new Map<string, ValuePart>();
  for (const [path, value] of source.texts)
    for (const token of tokenPartsOf(prefix + path, value)) firstUses.getOrInsert(token.text, token);
  for (const [text, token] of firstUses) {
    const location = locateKey({ prefix, source }, token.key);
    // A damaged or escaped token is not found in any member. Use document 0, so that `replaceToken` reports it.
    for (const document of documentsByToken.get(text) ?? [0]) yield { layer, token, document, location };
  }
}

/** One use of each token that is damaged, or is for other recipients. */
function findOutdated({ uses }: TokenFile, problems: Problems): TokenUse[] {
  const recipientsOf = ({ layer }: TokenUse): string => digestOf(layer.recipients);
  return [...uses.values()].flatMap(readers => {
    const use = readers.find(use => parseToken(use.token.text)?.recipientsDigest !== recipientsOf(use));
    const other = use && readers.find(other => recipientsOf(other) !== recipientsOf(use));
    if (use === undefined || other === undefined) return use ?? [];
    problems.add(
      use.location,
      `${use.token.key} shares its token with ${other.layer.prefix}, which has other recipients; give each layer its own token, in its own file or in a document for its profile`,
    );
    return [];
  });
}

/** Resolves with an error message if the token cannot be replaced. */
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

/** Warns of tokens that no layer reads. They are not rotated, and become unreadable once the old key is discarded. */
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
