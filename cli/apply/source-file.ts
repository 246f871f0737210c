/* A parsed configuration file that knows the line of each member. */
import { trimName } from '../../src/document/shape.ts';
import type { ConfigMap, ConfigNode } from '../../src/document/tree.ts';
import { readSmallFile } from '../../src/files/small-file.ts';
import { describeSystemError, isSystemError } from '../../src/files/system-errors.ts';
import { decodeTextFile } from '../../src/files/text-file.ts';
import { RaftlineError } from '../../src/wire/errors.ts';
import { SettingsError } from '../files/formats/tree.ts';
import { readIfLatin1 } from '../files/key-sources.ts';
import {
  MAX_SETTINGS_CHARS,
  parseDocuments,
  parseSettings,
  SETTING_FORMATS,
  type SettingFormat,
  settingFormatsOf,
  TYPED_FORMATS,
} from '../files/settings.ts';

type Parent = ConfigMap | ConfigNode[];
type Lines = Map<Parent, Map<string | number, number>>;

export interface SourceFile {
  readonly path: string;
  readonly bytes: Buffer;
  /** Whether it has nothing but white space, not even a comment. */
  readonly isBlank: boolean;
  readonly root: ConfigMap;
  /** By path, such as `users/0/name`. Objects and lists are members too. */
  readonly members: ReadonlyMap<string, SourceMember>;
  /** The text to store at each path. */
  readonly texts: ReadonlyMap<string, string>;
  readonly warnings: readonly string[];
}

interface SourceMember {
  readonly node: ConfigNode;
  readonly line: number | undefined;
}

/** Throws an error for `describeFileError`. */
export async function readSourceFile(path: string, format = formatOf(path)): Promise<SourceFile> {
  const bytes = readSmallFile(path);
  if (format === undefined)
    throw new SettingsError(
      `its format is unknown; give it one of the extensions ${SETTING_FORMATS.join(', ')}`,
    );
  const latin1 = format === 'properties' ? await readIfLatin1([bytes]) : undefined;
  const text = latin1 ?? decodeTextFile(bytes, path);
  if (text.length > MAX_SETTINGS_CHARS)
    throw new SettingsError(`it exceeds the limit of ${MAX_SETTINGS_CHARS} characters; split it into layers`);
  const lines: Lines = new Map();
  const [first, second] = await parseDocuments(text, format, {
    warn() {},
    onMember: (parent, name, line) => lines.set(parent, (lines.get(parent) ?? new Map()).set(name, line)),
  });
  if (second !== undefined)
    throw new SettingsError(
      `line ${second.line} starts a second document; give each document its own file and layer`,
    );
  const warnings: string[] = [];
  // The other formats have only text, so there are no types to record.
  const isExact = TYPED_FORMATS.includes(format);
  // This also rejects a root that is no mapping, and aliases that would make the members too many to list.
  const texts = await parseSettings(text, format, {
    isExact,
    keepsOrder: isExact,
    warn: message => warnings.push(message),
  });
  const root = (first?.root ?? new Map()) as ConfigMap;
  const members = new Map(membersBelow(root, '', lines));
  return {
    path,
    bytes,
    isBlank: text.trim() === '',
    root,
    members,
    texts: root.size === 0 ? new Map() : texts,
    warnings,
  };
}

export function formatOf(path: string): SettingFormat | undefined {
  return settingFormatsOf(path)[0] ?? (/\.jsonc?$/i.test(path) ? 'json' : undefined);
}

function* membersBelow(parent: Parent, directory: string, lines: Lines): Generator<[string, SourceMember]> {
  for (const [name, node] of parent.entries()) {
    const path = directory + trimName(String(name));
    const below =
      node instanceof Map || Array.isArray(node) ? [...membersBelow(node, `${path}/`, lines)] : [];
    yield [path, { node, line: lines.get(parent)?.get(name) ?? below[0]?.[1].line }];
    yield* below;
  }
}

/** Such as `production.yaml:3`. If the file lacks the member, the line is that of the nearest object around it. */
export function locate(file: SourceFile, path: string): string {
  for (const names = path.split('/'); names.length > 0; names.pop()) {
    const line = file.members.get(names.join('/'))?.line;
    if (line !== undefined) return `${file.path}:${line}`;
  }
  return file.path;
}

/** Why a file cannot be read or parsed. Throws any other error again. */
export function describeFileError(error: unknown, path: string): string {
  if (error instanceof SettingsError) return `${path}: ${error.message}`;
  if (error instanceof RaftlineError) return error.message;
  if (isSystemError(error)) return describeSystemError(error, path);
  throw error;
}
