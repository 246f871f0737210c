import { existsSync, realpathSync } from 'node:fs';
import { judge } from '../../../client/config/review.ts';
import { ClientError } from '../../../client/errors.ts';
import {
  ageFileOf,
  decryptAgeFile,
  isUsableToken,
  tokenOfStoredFile,
} from '../../../client/tooling/apply/tokens.ts';
import { startsWithToken } from '../../../config/document/token.ts';
import { isLineWithNewline } from '../../../config/engine/secrets.ts';
import { decodeTextFile } from '../../../src/files/text-file.ts';
import { LIMITS } from '../../../src/wire/limits.ts';
import { stageIfChanged } from '../../files/atomic-file.ts';
import { readSourceOf } from '../../manifest/layer-files.ts';
import type { Layer } from '../../manifest/manifest.ts';
import { Problems } from '../../manifest/problems.ts';
import { describeFileError, locate, readSourceFile } from '../../manifest/source-file.ts';
import { identityOptionOf } from '../../options/identity.ts';
import { type CommandContext, printConfirmation } from '../../program/command-context.ts';
import { UsageError } from '../../program/command-spec.ts';
import { promptSecret } from '../../program/login.ts';
import { print, printError, quoteIfNeeded } from '../../program/output.ts';
import { readStdin } from '../../program/stdin.ts';
import type { SecretsInvocation } from './flags.ts';
import { encryptFor, findViolation, isInsideList, type Place, placeOf } from './new-token.ts';
import { replaceValue } from './replace-value.ts';
import { resolveSecretKey, type SecretKey } from './secret-key.ts';

const COMMAND = 'secrets encrypt';

export async function encryptSecret(invocation: SecretsInvocation, context: CommandContext): Promise<number> {
  if (context.isPrompt) reject('cannot read a secret at the prompt; run it in a shell');
  const problems = new Problems(COMMAND);
  const secretKey = await resolveSecretKey(invocation, problems);
  const { key, layer } = secretKey;
  if (layer.recipients.length === 0)
    reject(
      `${layer.location}: ${layer.prefix} has no recipients; add the public key from raftline secrets keygen`,
    );
  const source = existsSync(layer.file) ? await readSourceOf(layer, problems) : undefined;
  problems.stopIfAny();
  const place = placeOf(key, layer, source?.root);
  const input = invocation.flags.empty ? '' : await readSecret(key);
  const decrypted = await decryptInput(invocation, key, input);
  const token = await tokenFor(context, decrypted ?? input, key, layer, place);
  if (invocation.flags.write) await writeToken(invocation, secretKey, token);
  else await printToken(invocation, token);
  return 0;
}

/**
 * Decrypts an age file on input, but only with the flag --identity. RAFTLINE_IDENTITY may be set for other commands,
 * and the secret itself may be an age file.
 */
async function decryptInput(
  invocation: SecretsInvocation,
  key: string,
  input: string,
): Promise<string | undefined> {
  const ageFile = ageFileOf(input);
  if (ageFile === undefined || invocation.flags.identity === undefined) return undefined;
  return decryptAgeFile(key, ageFile, identityOptionOf(invocation).identity ?? '');
}

async function tokenFor(
  context: CommandContext,
  secret: string,
  key: string,
  layer: Layer,
  place: Place,
): Promise<string> {
  const isInList = isInsideList(place);
  if (isUsableToken(secret.trim(), layer.recipients, isInList)) return secret.trim();
  const ageFile = ageFileOf(secret);
  const stored = ageFile && (await findStoredToken(context, layer, ageFile, isInList));
  if (stored) return stored;
  if (startsWithToken(secret)) judge([{ code: 'unusable-token', keys: [key] }]);
  const violation = findViolation(secret, key, layer, place);
  if (violation !== undefined) reject(violation);
  return encryptFor(secret, key, layer, place);
}

/**
 * The token for an age file that the store holds. Undefined if there is none, so that the file is itself the secret.
 */
async function findStoredToken(
  context: CommandContext,
  layer: Layer,
  ageFile: string,
  isInList: boolean,
): Promise<string | undefined> {
  const warn = (text: string): void => printError(`${COMMAND}: warning: the input is an age file${text}`);
  const encrypted =
    'so it is encrypted again, and readers get that age file; if you mean the secret in it, pass an --identity that can read it';
  try {
    const token = await tokenOfStoredFile(context.client, layer, ageFile, isInList);
    if (token === undefined)
      warn(
        ` that is no stored value of ${layer.prefix} or of a prefix with the same recipients, ${encrypted}`,
      );
    else warn(', whose recipients are unknown; check its token with raftline secrets decrypt');
    return token;
  } catch (error) {
    // The command must work without a cluster.
    if (!(error instanceof ClientError || error instanceof UsageError)) throw error;
    warn(`, and the stored values of ${layer.prefix} cannot be read (${error.message}), ${encrypted}`);
    return undefined;
  }
}

function printToken({ flags }: SecretsInvocation, token: string): Promise<void> {
  return print(flags.json ? JSON.stringify({ token }) : token);
}

async function writeToken(
  invocation: SecretsInvocation,
  { key, layer, layers, path }: SecretKey,
  token: string,
): Promise<void> {
  const { file, profiles } = layer;
  let location = file;
  try {
    // The file is read again, since it may have been saved while the prompt was waiting.
    const source = await readSourceFile(file, { profiles });
    location = locate(source, path);
    stageIfChanged(file, await replaceValue(source, path, token, otherProfilesOf(layer, layers)))?.commit();
  } catch (error) {
    await printToken(invocation, token);
    reject(
      `cannot write ${key}: ${describeFileError(error, location)}; paste the token into the file yourself`,
    );
  }
  if (invocation.flags.json) await print(JSON.stringify({ token, file }));
  await printConfirmation(invocation, `${location}: ${quoteIfNeeded(key)} has a new token`);
}

/** The other layers that read the same file with different profiles, except those that inherit from this layer. */
function otherProfilesOf(layer: Layer, layers: readonly Layer[]): Layer[] {
  return layers.filter(
    other =>
      String(other.profiles) !== String(layer.profiles) &&
      !other.bases.includes(layer) &&
      existsSync(other.file) &&
      realpathSync(other.file) === realpathSync(layer.file),
  );
}

async function readSecret(key: string): Promise<string> {
  const input = process.stdin.isTTY
    ? await promptSecret(`Secret for ${quoteIfNeeded(key)} (one line): `)
    : decodeTextFile(await readStdin(COMMAND, LIMITS.value), 'standard input');
  if (process.stdin.isTTY && /^(?:-----BEGIN [A-Z ]+-----|\{)$/.test(input))
    reject('the prompt has read only the first line of a file; pass the file on standard input');
  const secret = isLineWithNewline(input) ? input.replace(/\r?\n/, '') : input;
  if (secret.trim() === '')
    reject(
      'the secret is blank; add --empty if readers need an empty string, or else remove its line, or write null in YAML or JSON',
    );
  return secret;
}

function reject(message: string): never {
  throw new UsageError(`${COMMAND}: ${message}`);
}
