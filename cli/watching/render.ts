import { statSync, writeFileSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
// LiquidJS interprets templates. Most other libraries compile them to JavaScript, which would let a template's author
// run arbitrary code here. LiquidJS is well maintained, and only its CLI uses its single dependency.
import { defaultOptions, type ForTag, Liquid, type Template, tags, toValue } from 'liquidjs';
import type { Entry } from '../../client/client.ts';
import { sortByKey } from '../../client/recipes/cached.ts';
import { instanceOf, servicePrefix } from '../../client/recipes/services.ts';
import type { EntryLookup, View } from '../../client/recipes/view.ts';
import type { WatchTarget } from '../../client/recipes/watch.ts';
import { withAnySignal } from '../../client/signals.ts';
import { readSmallFile } from '../../src/files/small-file.ts';
import { decodeTextFile } from '../../src/files/text-file.ts';
import { describeJsonFault } from '../../src/text/json-fault.ts';
import { decodeBinaryValue, isDataUrl } from '../../src/wire/binary-value.ts';
import { RaftlineError } from '../../src/wire/errors.ts';
import { stageIfChanged } from '../files/atomic-file.ts';
import { ChildCommand } from '../program/child-command.ts';
import {
  clientCommand,
  printConfirmation,
  runUntilStopped,
  whenAborted,
} from '../program/command-context.ts';
import { type Invocation, UsageError } from '../program/command-spec.ts';
import { formatCount, printError, quoteIfNeeded, write } from '../program/output.ts';
import { ChangeTracker, SETTLE_FLAG, type SettlePolicy, settlePolicyOf } from './change-tracker.ts';
import { CACHE_FILE_FLAG, openView } from './open-view.ts';
import { warnWhenStale } from './stale-warning.ts';

/** Changes that follow each other within this time cause one rendering. */
const DEBOUNCE_MS = 50;

export const render = clientCommand({
  name: 'render',
  staysConnected: true,
  about: 'writes a file from a template and keys',
  usage:
    'render TEMPLATE [--bytes] [--cache-file FILE] [--out FILE [--watch [--settle TIME]] [--check COMMAND] [--then COMMAND]]',
  details: `Prints the rendered template. With --out, replaces FILE if the content differs. The replacement is atomic unless FILE can only
be overwritten in place, such as a single file mounted into a container. --check first runs a shell command with the path of the
new file in RAFTLINE_FILE; if it fails, FILE is left unchanged. --then runs a shell command after FILE has changed. With --watch,
raftline runs until Ctrl-C and renders again whenever keys that the template reads have changed. With --settle, a move or import
that takes several revisions counts as one change. All keys of one rendering are from the same revision.

Templates use the Liquid language (liquidjs.com) with the filters below. Included files must be in the template's directory.

  {{ "/app/port" | key }}            a value; an error if the key does not exist
  {{ "/app/port" | key: "80" }}      a value, or 80
  {{ "/app/limits" | key | parse_json | map: "cpu" }}
  {% assign hosts = "/app/hosts/" | keys %}
  {% for host in hosts %} {{ host.name }} {{ host.value }} {% endfor %}
  {% assign web = "web" | service %}
  {% for one in web %} server {{ one.address }}; {% endfor %}
  {{ env.HOSTNAME }}                 an environment variable
  {{ env.PORT | default: "80" }}     an environment variable, or 80

A binary value is rendered as its data URL, with a warning, or with --bytes as its bytes. For a file with nothing else, write the
template {{ "/app/keystore" | key -}}, whose dash drops the newline after it.

If a key is missing, nothing is written, and the exit status is 1. With --watch, FILE stays unchanged, and a message is printed.

With --cache-file, the keys of the last rendering that passed --check are kept in a file that only this user can read. If the
cluster is unavailable at the start, they are used instead, and a warning gives their revision and age. A denied login or
permission is still an error.

  raftline render site.liquid
  raftline render site.liquid --out /etc/nginx/site.conf --watch --then 'nginx -s reload'
  raftline render ha.liquid --out ha.cfg --check 'haproxy -c -f "$RAFTLINE_FILE"'`,
  flags: {
    out: { type: 'string', value: 'FILE', about: 'the file to write' },
    watch: { type: 'boolean', about: 'keep running, and write the file again when a key changes' },
    ...SETTLE_FLAG,
    bytes: { type: 'boolean', about: 'write binary values as raw bytes' },
    check: { type: 'string', value: 'COMMAND', about: 'write the file only if this command accepts it' },
    // biome-ignore lint/suspicious/noThenProperty: the name of a flag, not a function
    then: { type: 'string', value: 'COMMAND', about: 'run this command after the file has changed' },
    ...CACHE_FILE_FLAG,
    json: { type: 'boolean', about: 'has no effect' },
  },
  arity: [1, 1],
  async perform(invocation, context) {
    const { out, watch, check, then } = invocation.flags;
    if (out === undefined && (watch || check !== undefined || then !== undefined))
      throw new UsageError('render: --watch, --check and --then require --out');
    if (!watch && invocation.flags.settle !== undefined)
      throw new UsageError('render: --settle requires --watch');
    const [path = ''] = invocation.args;
    const cacheFile = invocation.flags['cache-file'];
    if (
      cacheFile &&
      [path, out].some(other => other && resolve(String(other)) === resolve(String(cacheFile)))
    )
      throw new UsageError('render: --cache-file must be another file than the template and --out');
    const view = openView('render', `the data of ${quoteIfNeeded(path)}`, invocation, context.client);
    const renderer = new TemplateRenderer(path, view, {
      settlePolicy: settlePolicyOf(invocation),
      decodesBinary: invocation.flags.bytes === true,
      isQuiet: invocation.flags.quiet === true,
    });
    return runUntilStopped(context, stopSignal =>
      watch ? renderOnChanges(renderer, view, invocation, stopSignal) : renderOnce(renderer, invocation),
    );
  },
});

async function renderOnce(renderer: TemplateRenderer, invocation: Invocation): Promise<number> {
  try {
    return await writeOutput(await renderer.render(), invocation);
  } catch (error) {
    return reportRenderError(error, invocation);
  }
}

/**
 * Renders after each change until the signal is aborted, unless there is nothing to watch. Errors are not fatal, because
 * the next change may fix them.
 */
async function renderOnChanges(
  renderer: TemplateRenderer,
  view: View,
  invocation: Invocation,
  stopSignal: AbortSignal,
): Promise<number> {
  for (let isFirst = true; !stopSignal.aborted; isFirst = false) {
    try {
      // Use a new signal for each rendering, so that `stopSignal` does not retain a listener and the rendered content.
      const rendering = await withAnySignal([stopSignal], signal =>
        Promise.race([renderer.render(), whenAborted(signal)]),
      );
      if (rendering !== undefined) await writeOutput(rendering, invocation);
    } catch (error) {
      reportRenderError(error, invocation);
    }
    if (view.failure === undefined && !renderer.hasTargets) break;
    if (isFirst) warnWhenStale(view, `render ${quoteIfNeeded(invocation.args[0] ?? '')}`);
    await renderer.waitForChange(stopSignal);
  }
  return 0;
}

/** Writes the result to the file or to standard output, and resolves with the exit status. */
async function writeOutput({ content, saveCache }: Rendering, invocation: Invocation): Promise<number> {
  const { out, check, then, watch } = invocation.flags;
  // A device such as /dev/stdout is written to directly. Replacing it would turn it into a regular file.
  const isFile = out !== undefined && (statSync(String(out), { throwIfNoEntry: false })?.isFile() ?? true);
  if (!isFile) {
    saveCache();
    if (out === undefined) await write(content);
    else writeFileSync(String(out), content);
    return 0;
  }
  const name = quoteIfNeeded(String(out));
  const atomicFile = stageIfChanged(String(out), content, { mayOverwrite: true });
  if (atomicFile === undefined) {
    saveCache();
    if (!watch) await printConfirmation(invocation, `${name} is unchanged`);
    return 0;
  }
  const checkStatus = check === undefined ? 0 : await runShell(check, { RAFTLINE_FILE: atomicFile.tempPath });
  if (checkStatus !== 0) {
    atomicFile.discard();
    printError(`render: ${name} was not changed: ${quoteIfNeeded(String(check))} exited with ${checkStatus}`);
    return checkStatus;
  }
  atomicFile.commit();
  saveCache();
  await printConfirmation(invocation, `${name} is written`);
  const status = then === undefined ? 0 : await runShell(then);
  if (status !== 0)
    printError(`render: ${name} is written, but ${quoteIfNeeded(String(then))} exited with ${status}`);
  return status;
}

/** Runs a command line, and resolves with its exit status. */
function runShell(line: unknown, env: Readonly<Record<string, string>> = {}): Promise<number> {
  return new ChildCommand([String(line)], { commandName: 'render', env, isShellLine: true }).waitForExit();
}

/** Prints the error of a template or of a missing key, and returns the exit status. Throws all other errors. */
function reportRenderError(error: unknown, { args: [path = ''] }: Invocation): number {
  const { name, message, originalError } = error as Error & { originalError?: unknown };
  // The template, or a file that it includes, is not text.
  const readError = error instanceof RaftlineError ? error : originalError;
  if (readError instanceof RaftlineError && readError.code === 'BAD_REQUEST') {
    printError(`render: ${readError.message}`);
    return 2;
  }
  if (!/^(Parse|Render|Tokenization|UndefinedVariable|Assertion)Error$/.test(name)) throw error;
  // LiquidJS appends the position to its messages, and has no codes for its errors.
  const [, text = message, file = path, line, column] =
    /^(.*?)(?:, file:(.*))?, line:(\d+), col:(\d+)$/s.exec(message) ?? [];
  const location =
    line === undefined ? quoteIfNeeded(path) : `${quoteIfNeeded(file)}, line ${line}, column ${column}`;
  const hint = CONSUL_TEMPLATE_ERROR.test(text)
    ? '; this is consul-template syntax: use {{ "/app/db" | key }} (raftline render --help)'
    : text.startsWith('invalid value expression')
      ? '; write a key in plain quotes: {{ "/app/db" | key }}'
      : '';
  printError(`render ${location}: ${text}${hint}`);
  return originalError instanceof MissingKeyError ? 1 : 2;
}

/** Matches the LiquidJS error caused by consul-template syntax, such as `{{ key "/a" }}`. */
const CONSUL_TEMPLATE_ERROR =
  /^undefined variable: (?:key|keyOrDefault|keyExists|ls|tree|services?|range|with|end)$/;

/** Rejects a value that LiquidJS would write as `[object Object]`. */
function assertRenderable(value: unknown): string {
  const parts: unknown[] = Array.isArray(value) ? value.flat(Number.POSITIVE_INFINITY) : [value];
  // Liquid literals such as `nil` are objects that wrap a value.
  if (!parts.map(toValue).some(part => typeof part === 'object' && String(part) === '[object Object]'))
    return value as string; // LiquidJS stringifies numbers and lists
  throw new Error('cannot render an object: select a property, as in env.HOME or host.value, or add | json');
}

/** A template uses a key that does not exist, and has no default for it. */
class MissingKeyError extends Error {}

interface Rendering {
  readonly content: string | Buffer;
  /** Saves the keys that it was made from to the cache file. */
  readonly saveCache: () => void;
}

interface RendererOptions {
  readonly settlePolicy: SettlePolicy;
  /** Whether binary values are written as bytes instead of data URLs. */
  readonly decodesBinary: boolean;
  readonly isQuiet: boolean;
}

/** A template, and the view of the keys that it reads. */
class TemplateRenderer {
  readonly #path: string;
  readonly #view: View;
  readonly #engine: Liquid;
  readonly #changeTracker: ChangeTracker;
  readonly #options: RendererOptions;
  /** The keys and prefixes that stay watched while rendering fails, so that their next change triggers a retry. */
  #keptTargets: readonly WatchTarget[] = [];
  /** How the current pass reads keys, and the names and data URLs that it has read. */
  #entriesOf: EntryLookup = () => undefined;
  #targets: WatchTarget[] = [];
  #binaryValues = new Set<string>();
  #hasWarnedOfDataUrls = false;

  constructor(path: string, view: View, options: RendererOptions) {
    this.#changeTracker = new ChangeTracker(options.settlePolicy);
    this.#options = options;
    this.#path = path;
    this.#view = view;
    this.#changeTracker.track(view);
    this.#engine = new Liquid({
      root: dirname(path),
      strictFilters: true,
      strictVariables: true,
      // `default` and `if` may ask for a variable that does not exist.
      lenientIf: true,
      ownPropertyOnly: true,
      globals: { env: process.env },
      outputEscape: assertRenderable,
      fs: { ...defaultOptions.fs, readFileSync: readTemplate },
    });
    for (const name of ['for', 'tablerow', 'render', 'include'])
      this.#engine.registerTag(name, withFilterRejection(tags[name] as TagClass));
    this.#engine.registerFilter('key', (key: unknown, ...fallback: unknown[]) =>
      this.#keyFilter(String(key), fallback),
    );
    this.#engine.registerFilter('keys', (prefix: unknown) => this.#keysFilter(String(prefix)));
    this.#engine.registerFilter('service', (name: unknown) => this.#serviceFilter(String(name)));
    this.#engine.registerFilter('parse_json', (render: unknown) => parseJson(String(render)));
  }

  get hasTargets(): boolean {
    return this.#keptTargets.length > 0;
  }

  /** Renders the template from the keys of one revision. After a success, the view has only the keys that it has read. */
  async render(): Promise<Rendering> {
    const template = this.#parse();
    const { result, saveCache } = await this.#view.load(entriesOf => {
      const pass = this.#renderPass(template, entriesOf);
      const isComplete = 'text' in pass && this.#targets.length > 0;
      if (!isComplete) for (const target of this.#keptTargets) entriesOf(target);
      return { ...pass, isComplete };
    });
    if (result.isComplete || !this.hasTargets) this.#keptTargets = this.#targets;
    if ('error' in result) throw result.error;
    const { text } = result;
    if (this.#options.decodesBinary)
      return { content: replaceWithBytes(text, this.#binaryValues), saveCache };
    this.#warnOfDataUrls(text);
    return { content: text, saveCache };
  }

  /**
   * Renders once, and returns an error instead of throwing it, because the pass may only lack keys that are still
   * loading.
   */
  #renderPass(template: Template[], entriesOf: EntryLookup): { text: string } | { error: unknown } {
    this.#changeTracker.markSeen();
    this.#entriesOf = entriesOf;
    this.#targets = [];
    this.#binaryValues = new Set();
    try {
      return { text: this.#engine.renderSync(template) };
    } catch (error) {
      return { error };
    }
  }

  /** Resolves when a key that the template reads has changed, or the signal is aborted. */
  async waitForChange(signal: AbortSignal): Promise<void> {
    if (this.#view.failure === undefined) await this.#changeTracker.waitForChange(signal, DEBOUNCE_MS);
    if (this.#view.failure !== undefined) throw this.#view.failure;
  }

  /** Warns only once, so that `--watch` does not repeat the warning at every change. */
  #warnOfDataUrls(text: string): void {
    if (this.#options.isQuiet || this.#hasWarnedOfDataUrls) return;
    const count = [...this.#binaryValues].filter(dataUrl => text.includes(dataUrl)).length;
    if (count === 0) return;
    this.#hasWarnedOfDataUrls = true;
    printError(
      `render: ${formatCount(count, 'binary value')} rendered as ${count === 1 ? 'a data URL' : 'data URLs'} (--bytes writes the raw bytes)`,
    );
  }

  /** Reads the template each time, since it may have been edited. */
  #parse(): Template[] {
    return this.#engine.parse(readTemplate(this.#path), this.#path);
  }

  /** The entries in the order of their keys; undefined while they are loading. */
  #read(target: WatchTarget): Entry[] | undefined {
    this.#targets.push(target);
    const entries = this.#entriesOf(target);
    for (const { value } of entries?.values() ?? [])
      if (value !== null && isDataUrl(value)) this.#binaryValues.add(value);
    return entries && sortByKey(entries.values());
  }

  #keyFilter(key: string, [fallback]: readonly unknown[]): unknown {
    // The name is empty if it comes from another key that is still loading. No real key is empty.
    const entries = key === '' ? [] : this.#read({ key });
    const value = entries === undefined ? '' : (entries[0]?.value ?? fallback);
    if (value !== undefined) return value;
    throw new MissingKeyError(
      `there is no key ${quoteIfNeeded(key)}; create it, or give a default value: key: "…"`,
    );
  }

  #keysFilter(prefix: string): object[] {
    return (this.#read({ prefix }) ?? []).map(({ key, value }) => ({
      key,
      name: key.slice(prefix.length),
      value,
    }));
  }

  #serviceFilter(name: string): readonly object[] {
    const prefix = servicePrefix(name);
    return (this.#read({ prefix }) ?? []).flatMap(entry => instanceOf(prefix, entry));
  }
}

/** Replaces each data URL in a text with its bytes, longest first, since one may be a prefix of another. */
function replaceWithBytes(text: string, dataUrls: ReadonlySet<string>): Buffer {
  let parts: (string | Buffer)[] = [text];
  for (const dataUrl of [...dataUrls].sort((a, b) => b.length - a.length))
    parts = parts.flatMap(part =>
      typeof part === 'string'
        ? part
            .split(dataUrl)
            .flatMap((rest, index) => (index === 0 ? [rest] : [decodeBinaryValue(dataUrl), rest]))
        : [part],
    );
  return Buffer.concat(parts.map(part => Buffer.from(part)));
}

function readTemplate(path: string): string {
  return decodeTextFile(readSmallFile(path), quoteIfNeeded(path));
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    throw new Error(`the value is not JSON${describeJsonFault(text)}`);
  }
}

/** The built-in tags share this constructor signature. */
type TagClass = typeof ForTag;

/** Makes a tag reject filters, which LiquidJS would silently ignore. */
function withFilterRejection(BaseTag: TagClass): TagClass {
  return class extends BaseTag {
    constructor(...parts: ConstructorParameters<TagClass>) {
      const [{ name, args }] = parts;
      if (args.replace(/"[^"]*"|'[^']*'/g, '').includes('|')) {
        const [filtered] = /(?:"[^"]*"|'[^']*'|[\w.-]+)\s*\|.*$/s.exec(args) ?? [];
        const assign = `{% assign found = ${filtered?.trim()} %}`;
        throw new Error(`${name} takes no filter: write ${assign} before it, and use found here`);
      }
      super(...parts);
    }
  };
}
