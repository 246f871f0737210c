import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Client } from '../../client/client.ts';
import { hasCode } from '../../client/errors.ts';
import { describeHiddenKeys } from '../../client/recipes/surroundings.ts';
import { decodeTextFile } from '../../src/files/text-file.ts';
import { decodeBinaryValue, encodeBinaryValue } from '../../src/wire/binary-value.ts';
import { summarise } from '../changes/diff-output.ts';
import { policiesOf } from '../changes/policies.ts';
import { REVEAL_FLAG } from '../changes/sensitive.ts';
import { rejectViolations } from '../changes/violations.ts';
import {
  checkDocumentSize,
  type DocumentFormat,
  describeOmissions,
  parseDocumentFormat,
  planDocument,
  readDocument,
} from '../files/prefix-document.ts';
import { KEPT_VALUE } from '../files/settings.ts';
import { clientCommand, printConfirmation, printNote } from '../program/command-context.ts';
import { type Invocation, MESSAGE_FLAG, messageOf, UsageError } from '../program/command-spec.ts';
import { printError, quoteIfNeeded } from '../program/output.ts';
import { IDENTITY_FLAG, identityOf, identityOptionOf } from './identity.ts';

export const edit = clientCommand({
  name: 'edit',
  about: 'opens a key, or a prefix as one document, in an editor',
  usage: 'edit KEY [--bytes] [--keep-lease] | edit PREFIX --format FORMAT [--reveal]',
  details: `Opens the value in VISUAL or EDITOR (default: vi, or notepad on Windows), and writes it back when the editor exits. Nothing
is written if the value is unchanged or the editor failed. If another client has modified the key in the meantime, nothing is
written, the exit status is 1, and the error names a file that contains your edits.

A missing key is created. The final newline that most editors add is removed if the old value did not end with one, or if the
value of a new key is a single line. With --bytes, the editor gets the raw bytes of a binary value instead of its data URL, and
the file is stored exactly as it was saved.

Like set, edit detaches a key from its lease, and warns that the key will not expire. --keep-lease keeps the lease, which must be
your own unless you have all permissions.

With --format yaml or json, the editor gets the document that export prints for PREFIX. Your changes, including removed settings, are
validated and committed in one revision. If the text is invalid, or any key of the document has been modified in the meantime, nothing
is written, and the error names the file with your edits. A sensitive value appears as "${KEPT_VALUE}": leave that
text to keep the value, or replace it. Keys with a lease are left alone. Comments are not stored.

With --identity, the editor and its temporary file get encrypted values as plain text. They are encrypted again when they are written.

  raftline edit /nginx/site.conf
  raftline edit /app/ --format yaml -m 'move to the new database'`,
  flags: {
    bytes: { type: 'boolean', about: 'edit a binary value as raw bytes' },
    'keep-lease': { type: 'boolean', about: 'keep the key attached to its lease' },
    format: {
      type: 'string',
      value: 'FORMAT',
      about: 'edit all keys of PREFIX as one document, in yaml or json',
    },
    ...REVEAL_FLAG,
    ...IDENTITY_FLAG,
    ...MESSAGE_FLAG,
  },
  arity: [1, 1],
  perform(invocation, { client }) {
    const format = parseDocumentFormat('edit', invocation);
    return format === undefined ? editKey(invocation, client) : editDocument(invocation, client, format);
  },
});

async function editKey(invocation: Invocation, client: Client): Promise<number> {
  const [key = ''] = invocation.args;
  const { value, mod, lease } = await client.get(key);
  const stored = value ?? '';
  const original =
    (await identityOf(invocation)?.decryptForWriting(await policiesOf(client), key, stored)) ?? stored;
  const isBinary = invocation.flags.bytes === true;
  const initialBytes = Buffer.from(
    isBinary ? decodeBinaryValue(original) : lacksFinalNewline(original) ? `${original}\n` : original,
  );
  return editFile(key, initialBytes, async (bytes, file) => {
    const edited = isBinary ? encodeBinaryValue(bytes) : editedText(bytes, file, original);
    const isUnchanged = edited === original || bytes.equals(initialBytes);
    const condition = mod === 0 ? { absent: true as const } : { mod };
    const keepsLease = lease !== undefined && invocation.flags['keep-lease'] === true;
    try {
      if (!isUnchanged)
        await client.set(key, edited, {
          if: condition,
          ...(keepsLease && { lease }),
          ...messageOf(invocation),
        });
    } catch (error) {
      if (hasCode(error, 'LEASE_NOT_FOUND'))
        printError('edit: the lease of the key has expired, or belongs to another user');
      throw error;
    }
    if (!isUnchanged && lease !== undefined && !keepsLease)
      printNote(
        invocation,
        `edit: ${quoteIfNeeded(key)} was detached from lease ${lease} and will not expire; --keep-lease prevents this`,
      );
    await printConfirmation(invocation, `${quoteIfNeeded(key)} is ${isUnchanged ? 'unchanged' : 'set'}`);
    return 0;
  });
}

async function editDocument(invocation: Invocation, client: Client, format: DocumentFormat): Promise<number> {
  const { args, flags } = invocation;
  for (const name of ['bytes', 'keep-lease'])
    if (flags[name]) throw new UsageError(`edit: --${name} and --format are mutually exclusive`);
  const option = identityOptionOf(invocation);
  const document = await readDocument(client, args[0] ?? '', {
    format,
    reveal: flags.reveal === true,
    ...option,
  });
  checkDocumentSize(document.text);
  for (const note of describeOmissions(document)) printNote(invocation, `edit: ${note}`);
  const name = quoteIfNeeded(document.prefix);
  return editFile(`${document.prefix}document.${format}`, Buffer.from(document.text), async (bytes, file) => {
    const text = decodeTextFile(bytes, file);
    const {
      plan,
      violations = [],
      warnings = [],
    } = text === document.text ? {} : await planDocument(client, document, text, option.identity);
    for (const warning of warnings) printNote(invocation, `edit: ${warning}`);
    for (const warning of describeHiddenKeys(plan?.hidden ?? [])) printError(`edit: warning: ${warning}`);
    if (violations.length > 0) return rejectViolations('edit', violations);
    if (plan === undefined || plan.differences.length === 0)
      await printConfirmation(invocation, `${name} is unchanged`);
    else {
      const { rev } = await plan.apply(messageOf(invocation));
      await printConfirmation(invocation, `${name}: ${summarise(plan.differences)} in revision ${rev}`);
    }
    return 0;
  });
}

/**
 * Lets the user edit a temporary file, and passes the result to `save`, which resolves with the exit status. Edits that
 * are not saved stay in the file, whatever the reason.
 */
async function editFile(
  name: string,
  initialBytes: Buffer,
  save: (bytes: Buffer, file: string) => Promise<number>,
): Promise<number> {
  const directory = mkdtempSync(join(tmpdir(), 'raftline-'));
  // Keep the extension in the file name, so that the editor recognises the format.
  const file = join(directory, name.replace(/[^\w.-]+/g, '_').slice(-100));
  writeFileSync(file, initialBytes, { mode: 0o600 });
  let status: number | undefined;
  try {
    await runEditor(file);
    status = await save(await readFile(file), file);
    return status;
  } finally {
    const hasUnsavedEdits =
      status !== 0 && !initialBytes.equals(await readFile(file).catch(() => initialBytes));
    if (hasUnsavedEdits) printError(`edit: your edits are saved in ${file}`);
    else rmSync(directory, { recursive: true, force: true });
  }
}

function lacksFinalNewline(value: string): boolean {
  return value !== '' && !value.endsWith('\n');
}

/** Decodes the saved file, and undoes the changes that editors make automatically. */
function editedText(bytes: Buffer, file: string, original: string): string {
  // Drop a byte-order mark that the editor added, but keep one that was part of the value.
  const bom = original.startsWith('\ufeff') && bytes.toString().startsWith('\ufeff') ? '\ufeff' : '';
  const text = bom + restoreLineEndings(decodeTextFile(bytes, file), original);
  const isSingleLine = original === '' && text.indexOf('\n') === text.length - 1;
  return lacksFinalNewline(original) || isSingleLine ? text.replace(/\n$/, '') : text;
}

/** Throws if the editor failed, so that nothing is written. */
async function runEditor(file: string): Promise<void> {
  const isWindows = process.platform === 'win32';
  const editor = process.env.VISUAL || process.env.EDITOR || (isWindows ? 'notepad' : 'vi');
  // The editor command may contain flags, as in `code --wait`.
  const child = isWindows
    ? spawn(`${editor} "${file}"`, { shell: true, stdio: 'inherit' })
    : spawn('sh', ['-c', `${editor} "$1"`, 'sh', file], { stdio: 'inherit' });
  // Ignore Ctrl-C here: it is meant for the editor, which shares the terminal.
  const ignore = () => {};
  process.on('SIGINT', ignore);
  const [status] = await once(child, 'exit');
  process.off('SIGINT', ignore);
  if (status !== 0)
    throw new UsageError(`edit: ${editor} failed, and nothing was written; set EDITOR to use another editor`);
}

/** Many Windows editors write CRLF; restore the value's original line endings. */
export function restoreLineEndings(text: string, original: string, platform = process.platform): string {
  return platform !== 'win32' || original.includes('\r\n') ? text : text.replaceAll('\r\n', '\n');
}
