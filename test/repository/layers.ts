import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join, relative, resolve, sep } from 'node:path';

/** The folders that hold code. */
const FOLDERS = [
  'src',
  'stages',
  'sim',
  'client',
  'cli',
  'lab',
  'bin',
  'web',
  'learn',
  'test',
  'bench',
  'compat',
  'tools',
];

/**
 * The rooms of `src` in their order: a room may import from itself and from the lines above its own. Rooms of one line
 * do not know each other.
 */
const ROOMS: readonly (readonly string[])[] = [
  ['wire', 'raft'],
  ['kv', 'ports'],
  ['disk', 'server'],
  ['peers'],
  ['replica', 'etcd', 'grpc', 'http'],
  ['node'],
];

/** The commands of the lab, which know no process and no socket. */
const COMMANDS: readonly string[] = ['lab/commands.ts', 'lab/session.ts'];

/** An import that goes against the direction of the house. */
export interface Violation {
  readonly file: string;
  readonly line: number;
  readonly imported: string;
}

/** Every import between files below `root` that the layers forbid; imports of types count like any other. */
export function violations(root: string): Violation[] {
  const found: Violation[] = [];
  for (const file of FOLDERS.flatMap(folder => sources(root, folder))) {
    for (const { line, specifier } of importsOf(readFileSync(join(root, file), 'utf8'))) {
      const imported = targetOf(root, file, specifier);
      if (!mayImport(file, imported)) found.push({ file, line, imported });
    }
  }
  return found;
}

function sources(root: string, folder: string): string[] {
  if (!existsSync(join(root, folder))) return [];
  return readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' })
    .filter(path => path.endsWith('.ts'))
    .map(path => `${folder}/${path.split(sep).join('/')}`);
}

/**
 * Files that import each other, directly or by way of others; each circle is told once, as the way round. An import of
 * a type counts: a reader has to follow it all the same.
 */
export function circles(root: string): string[] {
  const imports = new Map<string, string[]>();
  for (const file of FOLDERS.filter(folder => folder !== 'test').flatMap(folder => sources(root, folder))) {
    const found = [...importsOf(readFileSync(join(root, file), 'utf8'))];
    imports.set(
      file,
      found.map(({ specifier }) => targetOf(root, file, specifier)),
    );
  }
  const done = new Set<string>();
  const way: string[] = [];
  const found: string[] = [];
  const visit = (file: string) => {
    if (way.includes(file)) found.push([...way.slice(way.indexOf(file)), file].join(' → '));
    if (done.has(file) || way.includes(file)) return;
    way.push(file);
    for (const next of imports.get(file) ?? []) visit(next);
    way.pop();
    done.add(file);
  };
  for (const file of imports.keys()) visit(file);
  return found;
}

function targetOf(root: string, file: string, specifier: string): string {
  return relative(root, resolve(root, dirname(file), specifier))
    .split(sep)
    .join('/');
}

/** The relative imports of a source: static ones, re-exports, `import('…')` as a call and as a type. */
function* importsOf(text: string): Generator<{ line: number; specifier: string }> {
  const pattern =
    /^[ \t]*(?:import|export)\b[^'"`;=]*?['"](\.[^'"]*)['"]|\bimport\(\s*['"`](\.[^'"`]*)['"`]/gm;
  for (const match of text.matchAll(pattern)) {
    const specifier = match[1] ?? match[2] ?? '';
    const at = match.index + match[0].indexOf(specifier);
    yield { line: text.slice(0, at).split('\n').length, specifier };
  }
}

function mayImport(file: string, imported: string): boolean {
  const [from = '', fromRoom = ''] = file.split('/');
  const [to = '', toRoom = ''] = imported.split('/');
  switch (from) {
    case 'src':
      return to === 'src' && (fromRoom === toRoom || isBelow(toRoom, fromRoom));
    case 'client':
      return to === 'client' || imported.startsWith('src/wire/');
    case 'stages':
      // The lists of the stages know all of them.
      if (!/^stages\/\d/.test(file)) return ['src', 'stages'].includes(to);
      return ['src', 'client'].includes(to) || mayImportStage(fromRoom, imported);
    case 'sim':
      return ['sim', 'src', 'stages'].includes(to);
    case 'cli':
      return ['cli', 'client', 'src'].includes(to) || imported === 'stages/stages.ts';
    case 'lab':
      return (
        ['lab', 'cli', 'client'].includes(to) ||
        imported.startsWith('src/wire/') ||
        imported === 'stages/stages.ts'
      );
    case 'web':
      // Of the lab only what a person may type: the page in a browser takes the same commands.
      return ['web', 'sim', 'src', 'stages'].includes(to) || COMMANDS.includes(imported);
    case 'bin':
      return ['bin', 'cli', 'lab'].includes(to);
    case 'learn':
      return ['learn', 'sim', 'cli', 'lab', 'src'].includes(to);
    case 'bench':
      return !['test', 'web', 'sim', 'compat', 'tools'].includes(to);
    case 'compat':
      return ['compat', 'bench', 'lab', 'cli', 'client'].includes(to) || imported.startsWith('src/wire/');
    case 'tools':
      return to === 'tools';
    default:
      return from === 'test';
  }
}

/** Whether a room of `src` lies deeper than another; false where one of them is unknown. */
function isBelow(room: string, other: string): boolean {
  const levelOf = (name: string) => ROOMS.findIndex(level => level.includes(name));
  return levelOf(room) !== -1 && levelOf(room) < levelOf(other);
}

/** A stage takes chapters from itself and from earlier stages; an earlier wiring is never built upon. */
function mayImportStage(own: string, imported: string): boolean {
  const [, stage, name] = /^stages\/([^/]+)\/(.+)$/.exec(imported) ?? [];
  if (stage === undefined) return false;
  return stage === own || (Number.parseInt(stage, 10) < Number.parseInt(own, 10) && name !== 'raft.ts');
}
