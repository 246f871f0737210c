import { existsSync, statSync, writeFileSync } from 'node:fs';
import { extname, resolve } from 'node:path';
import { currentPlatform } from '../../../client/connection/platform.ts';
import { withAnySignal } from '../../../client/connection/signals.ts';
import { parseLayers } from '../../../client/views/layer-names.ts';
import type { View } from '../../../client/views/view.ts';
import { stageIfChanged } from '../../files/atomic-file.ts';
import { findReadableFile, standardOutputCheck } from '../../files/readable-file.ts';
import { keyPrefix } from '../../options/prefix.ts';
import { runHook } from '../../program/child-command.ts';
import { clientCommand, runUntilStopped, whenAborted } from '../../program/command-context.ts';
import { type Flags, type Invocation, UsageError } from '../../program/command-spec.ts';
import { printError, printLogLine, quoteIfNeeded, write } from '../../program/output.ts';
import { type FindingPrinter, findingPrinter } from '../../program/warnings.ts';
import { ChangeTracker, SETTLE_FLAG, settlePolicyOf } from '../../watching/change-tracker.ts';
import { openCommandView, VIEW_FLAGS } from '../../watching/open-view.ts';
import { warnWhenStale } from '../../watching/stale-warning.ts';
import { DueHook } from './due-hook.ts';
import { FORMATS, type Format, type Renderer, type Rendering } from './renderer.ts';
import { ServiceLists } from './service-lists.ts';
import { TemplateRenderer } from './template-renderer.ts';

/** Changes that follow each other within this time cause one rendering. */
const DEBOUNCE_MS = 50;

/** With `--retry`, the pause after a failed check or hook doubles from the first value up to the second. */
const FIRST_RETRY_DELAY_MS = 1_000;
const MAX_RETRY_DELAY_MS = 8_000;

const RENDER_FLAGS = {
  format: {
    type: 'string',
    value: 'FORMAT',
    about: 'write prefixes without a template: yaml, json or properties',
  },
  out: { type: 'string', value: 'FILE', about: 'the file to write' },
  watch: { type: 'boolean', about: 'keep running, and write the file again when a key changes' },
  ...SETTLE_FLAG,
  retry: { type: 'boolean', about: 'repeat a failed --check or --then until it succeeds' },
  'keep-last': { type: 'boolean', about: 'keep the last instances of a service that has lost all of them' },
  bytes: { type: 'boolean', about: 'write binary values as raw bytes' },
  check: { type: 'string', value: 'COMMAND', about: 'write the file only if this command accepts it' },
  then: { type: 'string', value: 'COMMAND', about: 'run this command after the file has changed' },
  ...VIEW_FLAGS,
  json: { type: 'boolean', about: 'has no effect' },
} satisfies Flags;

type RenderInvocation = Invocation<typeof RENDER_FLAGS>;

export const render = clientCommand({
  name: 'render',
  staysConnected: true,
  about: 'writes a file from layers of keys, or from a template',
  usage:
    'render (TEMPLATE [--bytes] | PREFIX… --format FORMAT) [--cache-file FILE] [--out FILE [--watch [--settle TIME] [--retry] [--keep-last]] [--check COMMAND] [--then COMMAND]]',
  details: `Prints a rendered template, or the merged document of some prefixes. With --out, replaces FILE if the content differs. The replacement is atomic unless FILE can only
be overwritten in place, such as a single file mounted into a container. --check first runs a shell command with the path of the
new file in RAFTLINE_FILE; if it fails, FILE is left unchanged. That file is hidden, and has the directory and extension of FILE.
Go's globs match hidden files, so Prometheus may load it before the check rejects it: give such a program the name of FILE, or [^.]*.yml.
--then runs a shell command after FILE has changed. Either command gets a warning after 30 s, but is never killed. With --watch,
raftline runs until Ctrl-C and renders again whenever keys that it reads have changed. With --settle, a move or import
that takes several revisions counts as one change. All keys of one rendering are from the same revision.
A --check or --then that has failed runs again at the next change. With --retry, it also runs again after 1, 2 and 4 s, and then every 8 s.
A --then that is still failing when raftline stops is then noted in the --cache-file, and runs at the next start with --retry.

With --format yaml, json or properties, the arguments are layers. Write optional:PREFIX for one that may be empty. A key of a later layer overrides that of
an earlier one, and a list or a JSON object is replaced as a whole. Values get their types from an exact import or a schema.
Members are sorted within each layer, unless import --keep-order has recorded their order. Properties are named and overridden
as in Spring, such as db.hosts[0]. Sensitive values are not masked. If every PREFIX ends with /, the
extension of FILE can stand in for --format.

Templates use the Liquid language (liquidjs.com) with the filters below. Included files must be in the template's directory.

  {{ "/app/port" | key }}            a value; an error if the key does not exist
  {{ "/app/port" | key: "80" }}      a value, or 80
  {{ "/app/limits" | key | parse_json | map: "cpu" }}
  {% assign hosts = "/app/hosts/" | keys %}
  {% for host in hosts %} {{ host.name }} {{ host.value }} {% endfor %}
  {% assign web = "web" | service %}
  {% for one in web %} server {{ one.address }}; {% endfor %}
  {{ env.HOME }}                     an environment variable
  {{ env.PORT | default: "80" }}     an environment variable, or 80

With --watch, a service that loses all its instances gets a warning. --keep-last then renders those that left in the last 15 s,
until one registers, so a service that was really stopped stays listed. With --cache-file, that list also survives a restart.

A binary value is rendered as its data URL, with a warning, or with --bytes as its bytes. For a file with nothing else, write the
template {{ "/app/keystore" | key -}}, whose dash drops the newline after it.

If a key or a layer is missing, or all layers are empty, nothing is written, and the exit status is 1. With --watch, FILE stays unchanged, and a message is printed.

With --cache-file, the keys of the last rendering that passed --check are kept in a file that only this user can read. If the
cluster is unavailable at the start, they are used instead, and a warning gives their revision and age. A denied login or
permission is still an error.

  raftline render /common/ /production/ --format json
  raftline render /common/ /prod/ --out shop.properties --watch --then 'systemctl restart shop'
  raftline render site.liquid
  raftline render site.liquid --out /etc/nginx/site.conf --watch --then 'nginx -s reload'
  raftline render ha.liquid --out ha.cfg --check 'haproxy -c -f "$RAFTLINE_FILE"'`,
  flags: RENDER_FLAGS,
  arity: [1, Number.POSITIVE_INFINITY],
  async perform(invocation, context) {
    const { out, watch, check, then } = invocation.flags;
    if (out === undefined && (watch || check !== undefined || then !== undefined))
      throw new UsageError('render: --watch, --check and --then require --out');
    const { args, flags } = invocation;
    for (const name of ['settle', 'retry', 'keep-last'] as const)
      if (!watch && flags[name] !== undefined) throw new UsageError(`render: --${name} requires --watch`);
    if (flags.retry && check === undefined && then === undefined)
      throw new UsageError('render: --retry requires --check or --then');
    const format = renderedFormatOf(invocation);
    const template = format === undefined ? args[0] : undefined;
    const cacheFile = flags['cache-file'];
    if (cacheFile && [template, out].some(other => other && resolve(other) === resolve(cacheFile)))
      throw new UsageError('render: --cache-file must be another file than the template and --out');
    const subject = args.map(arg => quoteIfNeeded(arg)).join(' ');
    const layers = format && parseLayers(args, keyPrefix);
    const prefixes = layers?.prefixes ?? [];
    // This loads the YAML library, which a template does not need.
    const documents = format && (await import('./document-renderer.ts'));
    const findSecrets = format && documents?.secretFinderOf(prefixes, format);
    const view = openCommandView('render', `the data of ${subject}`, invocation, context.client, {
      layers,
      findSecrets,
      endsForRestart: true,
    });
    const report = findingPrinter('render');
    const changeTracker = new ChangeTracker(settlePolicyOf(invocation));
    changeTracker.track(view);
    const options = { isQuiet: flags.quiet === true, onRead: () => changeTracker.markSeen() };
    const services = new ServiceLists(view, context.client, {
      keepsLast: flags['keep-last'] === true,
      cacheFile,
    });
    const renderer =
      format === undefined || documents === undefined
        ? new TemplateRenderer(args[0] ?? '', view, {
            ...options,
            services,
            decodesBinary: flags.bytes === true,
          })
        : new documents.DocumentRenderer(prefixes, view, { ...options, format, client: context.client });
    return runUntilStopped(context, async stopSignal => {
      if (!watch) return renderOnce(renderer, invocation, report);
      const dueHook = flags.retry && then !== undefined ? new DueHook(out ?? '', view.cacheFile) : undefined;
      try {
        return await renderOnChanges(
          renderer,
          { view, changeTracker, subject, report, dueHook },
          invocation,
          stopSignal,
        );
      } finally {
        dueHook?.warnIfForgotten();
      }
    });
  },
});

/** The format in which the arguments are to be written as layers; undefined if the argument is a template. */
function renderedFormatOf({ args, flags }: RenderInvocation): Format | undefined {
  // No template ends with a slash.
  if (flags.format === undefined && !args.every(arg => arg.endsWith('/'))) {
    if (args.length === 1) return undefined;
    throw new UsageError('render: give one template, or prefixes and --format yaml, json or properties');
  }
  const name =
    flags.format ??
    extname(flags.out ?? '')
      .slice(1)
      .toLowerCase()
      .replace(/^yml$/, 'yaml');
  const format = FORMATS.find(known => known === name);
  if (format === undefined) throw new UsageError('render: prefixes need --format yaml, json or properties');
  for (const name of ['bytes', 'keep-last'] as const)
    if (flags[name]) throw new UsageError(`render: --${name} requires a template`);
  return format;
}

interface WatchedKeys {
  readonly view: View;
  readonly changeTracker: ChangeTracker;
  /** Names the template or the layers in messages. */
  readonly subject: string;
  readonly report: FindingPrinter;
  /** Defined if a failed `--then` is repeated. */
  readonly dueHook: DueHook | undefined;
}

async function renderOnce(
  renderer: Renderer,
  invocation: RenderInvocation,
  report: FindingPrinter,
): Promise<number> {
  try {
    const { status, isReplaced } = await writeOutput(await renderer.render(), invocation, report);
    return isReplaced ? await runThen(invocation) : status;
  } catch (error) {
    return renderer.reportError(error);
  }
}

/**
 * Renders after each change until the signal is aborted, unless there is nothing to watch. Errors are not fatal, because
 * the next change may fix them.
 */
async function renderOnChanges(
  renderer: Renderer,
  { view, changeTracker, subject, report, dueHook }: WatchedKeys,
  invocation: RenderInvocation,
  stopSignal: AbortSignal,
): Promise<number> {
  const { retry, out = '' } = invocation.flags;
  let failures = 0;
  for (let isFirst = true; !stopSignal.aborted; isFirst = false) {
    let outcome: WriteOutcome | undefined;
    try {
      // Use a new signal for each rendering, so that `stopSignal` does not retain a listener and the rendered content.
      const rendering = await withAnySignal([stopSignal], signal =>
        Promise.race([renderer.render(), whenAborted(signal)]),
      );
      if (rendering === undefined) break;
      outcome = await writeOutput(rendering, invocation, report);
    } catch (error) {
      renderer.reportError(error);
    }
    if (isFirst && !stopSignal.aborted) dueHook?.resume();
    if (dueHook?.isDue || outcome?.isReplaced) {
      const status = await runThen(invocation);
      dueHook?.recordRun({ status, isStopping: stopSignal.aborted });
    }
    const mustRetry = retry === true && (dueHook?.isDue === true || (outcome?.status ?? 0) !== 0);
    if (failures > 0 && !mustRetry && outcome !== undefined)
      printError(`render: ${quoteIfNeeded(out)} is up to date again`);
    failures = mustRetry ? failures + 1 : 0;
    if (view.failure === undefined && !renderer.hasTargets && !mustRetry) break;
    if (isFirst) warnWhenStale(view, `render ${subject}`);
    if (view.failure === undefined) await waitForChangeOrRetry(changeTracker, failures, stopSignal);
    if (view.failure !== undefined) throw view.failure;
  }
  return 0;
}

/** A retry counts as a change, so that it too waits for the keys to settle. */
async function waitForChangeOrRetry(
  changeTracker: ChangeTracker,
  failures: number,
  stopSignal: AbortSignal,
): Promise<void> {
  const delayMs = Math.min(FIRST_RETRY_DELAY_MS * 2 ** (failures - 1), MAX_RETRY_DELAY_MS);
  const timer =
    failures > 0 ? currentPlatform().clock.after(delayMs, () => changeTracker.record()) : undefined;
  await changeTracker.waitForChange(stopSignal, DEBOUNCE_MS);
  timer?.stop();
}

interface WriteOutcome {
  /** The exit status of `--check`; 0 if it did not run. */
  readonly status: number;
  readonly isReplaced: boolean;
}

/** Writes the result to standard output, or to the file if `--check` accepts it. */
async function writeOutput(
  { content, findings, decryptedKeys, saveCache }: Rendering,
  invocation: RenderInvocation,
  report: FindingPrinter,
): Promise<WriteOutcome> {
  report(findings);
  const { out, check, watch } = invocation.flags;
  // A device such as /dev/stdout is written to directly. Replacing it would turn it into a regular file.
  const isFile = out !== undefined && (statSync(out, { throwIfNoEntry: false })?.isFile() ?? true);
  if (!isFile) {
    saveCache();
    if (out === undefined) report(standardOutputCheck()(decryptedKeys));
    if (out === undefined) await write(content);
    else writeFileSync(out, content);
    return { status: 0, isReplaced: false };
  }
  const name = quoteIfNeeded(out);
  const atomicFile = stageIfChanged(out, content, {
    mayOverwrite: true,
    keepsExtension: check !== undefined,
  });
  if (atomicFile === undefined) {
    saveCache();
    if (!watch) await printOutcome(invocation, `${name} is unchanged`);
    return { status: 0, isReplaced: false };
  }
  if (check !== undefined) {
    const checkStatus = await runShell(check, { RAFTLINE_FILE: atomicFile.tempPath });
    if (checkStatus !== 0) {
      atomicFile.discard();
      printError(`render: ${name} was not changed: ${quoteIfNeeded(check)} exited with ${checkStatus}`);
      return { status: checkStatus, isReplaced: false };
    }
  }
  const isNew = !existsSync(out);
  atomicFile.commit();
  if (isNew) report(findReadableFile(out, decryptedKeys));
  saveCache();
  await printOutcome(invocation, `${name} is written`);
  return { status: 0, isReplaced: true };
}

async function printOutcome({ flags }: RenderInvocation, message: string): Promise<void> {
  if (!flags.json && !flags.quiet) await printLogLine(message);
}

/** Runs `--then`, if there is one, and resolves with its exit status. */
async function runThen({ flags: { out = '', then } }: RenderInvocation): Promise<number> {
  if (then === undefined) return 0;
  const status = await runShell(then);
  if (status !== 0)
    printError(`render: ${quoteIfNeeded(out)} is written, but ${quoteIfNeeded(then)} exited with ${status}`);
  return status;
}

/** Runs a command line, and resolves with its exit status. */
function runShell(line: string, env: Readonly<Record<string, string>> = {}): Promise<number> {
  return runHook([line], { commandName: 'render', env, isShellLine: true });
}
