import { statSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
// LiquidJS interprets templates. Most other libraries compile them to JavaScript, which would let a template's author
// run arbitrary code here. LiquidJS is well maintained, and only its CLI uses its single dependency.
import { defaultOptions, type ForTag, Liquid, type Template, tags, toValue } from 'liquidjs';
import type { Cached, Client, Services } from '../../client/client.ts';
import { withAnySignal } from '../../client/signals.ts';
import { readSmallFile } from '../../src/files/small-file.ts';
import { decodeTextFile } from '../../src/files/text-file.ts';
import { describeJsonFault } from '../../src/text/json-fault.ts';
import { decodeBinaryValue, isDataUrl } from '../../src/wire/binary-value.ts';
import { RaftlineError } from '../../src/wire/errors.ts';
import { stageIfChanged } from '../files/atomic-file.ts';
import { ChildCommand } from '../program/child-command.ts';
import { sleep } from '../program/clock.ts';
import {
  clientCommand,
  printConfirmation,
  runUntilStopped,
  whenAborted,
} from '../program/command-context.ts';
import { type Invocation, UsageError } from '../program/command-spec.ts';
import { formatCount, printError, quoteIfNeeded, write } from '../program/output.ts';
import { ChangeTracker, SETTLE_FLAG, type SettlePolicy, settlePolicyOf } from './change-tracker.ts';
import { warnWhenStale } from './stale-warning.ts';

/** Lets a revision arrive on all affected watches before rendering. */
const DEBOUNCE_MS = 50;

export const render = clientCommand({
  name: 'render',
  staysConnected: true,
  about: 'writes a file from a template and keys',
  usage:
    'render TEMPLATE [--bytes] [--out FILE [--watch [--settle TIME]] [--check COMMAND] [--then COMMAND]]',
  details: `Prints the rendered template. With --out, replaces FILE if the content differs. The replacement is atomic unless FILE can only
be overwritten in place, such as a single file mounted into a container. --check first runs a shell command with the path of the
new file in RAFTLINE_FILE; if it fails, FILE is left unchanged. --then runs a shell command after FILE has changed. With --watch,
raftline runs until Ctrl-C and renders again whenever keys that the template reads have changed. With --settle, a move or import
that takes several revisions counts as one change.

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
    const renderer = new TemplateRenderer(path, context.client, {
      isWatching: watch === true,
      settlePolicy: settlePolicyOf(invocation),
      decodesBinary: invocation.flags.bytes === true,
      isQuiet: invocation.flags.quiet === true,
    });
    return runUntilStopped(context, stopSignal =>
      watch ? renderOnChanges(renderer, invocation, stopSignal) : renderOnce(renderer, invocation),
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
 * Renders after each change until the signal is aborted. Errors are not fatal, because the next change may fix them.
 */
async function renderOnChanges(
  renderer: TemplateRenderer,
  invocation: Invocation,
  stopSignal: AbortSignal,
): Promise<number> {
  while (!stopSignal.aborted) {
    try {
      // With a signal for each rendering, neither a listener nor the content stays attached to `stopSignal`.
      const content = await withAnySignal([stopSignal], signal =>
        Promise.race([renderer.render(), whenAborted(signal)]),
      );
      if (content !== undefined) await writeOutput(content, invocation);
    } catch (error) {
      reportRenderError(error, invocation);
    }
    await renderer.waitForChange(stopSignal);
  }
  return 0;
}

/** Writes the result to the file or to standard output, and resolves with the exit status. */
async function writeOutput(content: string | Buffer, invocation: Invocation): Promise<number> {
  const { out, check, then, watch } = invocation.flags;
  // A device such as /dev/stdout is written to directly. Replacing it would turn it into a regular file.
  const isFile = out !== undefined && (statSync(String(out), { throwIfNoEntry: false })?.isFile() ?? true);
  if (!isFile) {
    if (out === undefined) await write(content);
    else writeFileSync(String(out), content);
    return 0;
  }
  const name = quoteIfNeeded(String(out));
  const atomicFile = stageIfChanged(String(out), content, { mayOverwrite: true });
  if (atomicFile === undefined) {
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

interface RendererOptions {
  readonly isWatching: boolean;
  readonly settlePolicy: SettlePolicy;
  /** Whether binary values are written as bytes instead of data URLs. */
  readonly decodesBinary: boolean;
  readonly isQuiet: boolean;
}

/** A template, and the keys that it reads. Watches keep them up to date. */
class TemplateRenderer {
  readonly #path: string;
  readonly #client: Client;
  readonly #engine: Liquid;
  readonly #changeTracker: ChangeTracker;
  readonly #options: RendererOptions;
  /** Caches by the name in the template: a key, a prefix, or a service. */
  readonly #caches = new Map<string, Cached>();
  readonly #services = new Map<string, Services>();
  /** The `ready` promises of the caches that the current rendering pass has opened. */
  #pendingLoads: Promise<void>[] = [];
  #hasWarnedOfDataUrls = false;

  constructor(path: string, client: Client, options: RendererOptions) {
    this.#changeTracker = new ChangeTracker(options.settlePolicy);
    this.#options = options;
    this.#path = path;
    this.#client = client;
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

  /**
   * Renders the template. Rendering is repeated until all keys are loaded, because the value of one key can determine
   * which key is read next.
   */
  async render(): Promise<string | Buffer> {
    const template = this.#parse();
    for (;;) {
      this.#pendingLoads = [];
      this.#changeTracker.markSeen();
      let text = '';
      let renderError: unknown;
      try {
        text = this.#engine.renderSync(template);
      } catch (error) {
        renderError = error;
      }
      if (this.#pendingLoads.length === 0) {
        if (renderError !== undefined) throw renderError;
        if (this.#options.decodesBinary) return replaceWithBytes(text, this.#binaryValues());
        this.#warnOfDataUrls(text);
        return text;
      }
      await Promise.all(this.#pendingLoads);
      // The caches may be at different revisions, because they were loaded one after the other. Give their watches time
      // to deliver the missing changes.
      if (new Set([...this.#allCaches()].map(({ rev }) => rev)).size > 1) await sleep(DEBOUNCE_MS);
    }
  }

  /** Resolves when a key that the template reads has changed, or the signal is aborted. */
  async waitForChange(signal: AbortSignal): Promise<void> {
    await this.#changeTracker.waitForChange(signal, DEBOUNCE_MS);
    for (const { failure } of this.#allCaches()) if (failure !== undefined) throw failure;
  }

  /** Warns only once, so that `--watch` does not repeat the warning at every change. */
  #warnOfDataUrls(text: string): void {
    if (this.#options.isQuiet || this.#hasWarnedOfDataUrls) return;
    const count = new Set(this.#binaryValues().filter(dataUrl => text.includes(dataUrl))).size;
    if (count === 0) return;
    this.#hasWarnedOfDataUrls = true;
    printError(
      `render: ${formatCount(count, 'binary value')} rendered as ${count === 1 ? 'a data URL' : 'data URLs'} (--bytes writes the raw bytes)`,
    );
  }

  #binaryValues(): string[] {
    const entries = [...this.#caches.values()].flatMap(cache => cache.entries());
    return entries.map(({ value }) => value ?? '').filter(isDataUrl);
  }

  #allCaches(): (Cached | Services)[] {
    return [...this.#caches.values(), ...this.#services.values()];
  }

  /** Reads the template each time, since it may have been edited. */
  #parse(): Template[] {
    return this.#engine.parse(readTemplate(this.#path), this.#path);
  }

  /** The cache for a name; undefined while it is loading. */
  #cacheIfLoaded<Cache extends Cached | Services>(
    caches: Map<string, Cache>,
    name: string,
    open: () => Cache,
  ): Cache | undefined {
    const existing = caches.get(name);
    if (existing !== undefined) return existing;
    const cache = open();
    caches.set(name, cache);
    this.#changeTracker.track(cache);
    if (this.#options.isWatching) warnWhenStale(cache, `render ${quoteIfNeeded(name)}`);
    this.#pendingLoads.push(cache.ready);
    return undefined;
  }

  #keyFilter(key: string, [fallback]: readonly unknown[]): unknown {
    const cache = this.#cacheIfLoaded(this.#caches, key, () => this.#client.cached(key));
    const value = cache === undefined ? '' : (cache.get(key) ?? fallback);
    if (value !== undefined) return value;
    throw new MissingKeyError(
      `there is no key ${quoteIfNeeded(key)}; create it, or give a default value: key: "…"`,
    );
  }

  #keysFilter(prefix: string): object[] {
    const cache = this.#cacheIfLoaded(this.#caches, prefix, () => this.#client.cached(prefix));
    return (cache?.entries() ?? []).map(({ key, value }) => ({ key, name: key.slice(prefix.length), value }));
  }

  #serviceFilter(name: string): readonly object[] {
    return this.#cacheIfLoaded(this.#services, name, () => this.#client.services(name))?.list() ?? [];
  }
}

/** Replaces each data URL in a text with its bytes, longest first, since one may be a prefix of another. */
function replaceWithBytes(text: string, dataUrls: readonly string[]): Buffer {
  let parts: (string | Buffer)[] = [text];
  for (const dataUrl of [...new Set(dataUrls)].sort((a, b) => b.length - a.length))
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
