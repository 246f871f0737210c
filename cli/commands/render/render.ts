import { statSync } from 'node:fs';
import { extname, resolve } from 'node:path';
import { parseLayers } from '../../../client/views/layer-names.ts';
import { stageIfChanged } from '../../files/atomic-file.ts';
import { assertPrivateOutput } from '../../files/readable-file.ts';
import { hasIdentityVariable } from '../../options/identity.ts';
import { keyPrefix } from '../../options/prefix.ts';
import { runHook } from '../../program/child-command.ts';
import { clientCommand, printNote, runUntilStopped } from '../../program/command-context.ts';
import { type Flags, type Invocation, UsageError } from '../../program/command-spec.ts';
import { printError, printLogLine, quoteIfNeeded, write } from '../../program/output.ts';
import { type FindingPrinter, findingPrinter } from '../../program/warnings.ts';
import { ChangeTracker, SETTLE_FLAG, settlePolicyOf } from '../../watching/change-tracker.ts';
import { openCommandView, VIEW_FLAGS } from '../../watching/open-view.ts';
import { writeToDevice } from './device-output.ts';
import { DueHook } from './due-hook.ts';
import { OutputMode } from './output-mode.ts';
import { RenderLoop, type RenderLoopOptions } from './render-loop.ts';
import { RenderPolicies } from './render-policies.ts';
import { FORMATS, type Format, failedWrite, type Rendering, type WriteOutcome } from './renderer.ts';
import { ServiceLists } from './service-lists.ts';

const RENDER_FLAGS = {
  format: {
    type: 'string',
    value: 'FORMAT',
    about: 'write prefixes without a template: yaml, json or properties',
  },
  out: { type: 'string', value: 'FILE', about: 'the file to write' },
  mode: {
    type: 'string',
    value: 'MODE',
    about: 'give the file this mode, such as 640, even if it has secrets',
  },
  watch: { type: 'boolean', about: 'keep running, and write the file again when a key changes' },
  ...SETTLE_FLAG,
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
    'render (TEMPLATE [--bytes] | PREFIX… --format FORMAT) [--cache-file FILE] [--out FILE [--mode MODE] [--watch [--settle TIME] [--keep-last]] [--check COMMAND] [--then COMMAND]]',
  details: `Prints the result, or with --out replaces FILE if the content differs. The replacement is atomic unless FILE can
only be overwritten in place, such as a single file mounted into a container.

FILE keeps its mode, owner and group. Only root can keep another user as the owner, and only a member can keep the group; a
warning says if that may lock out a reader. An ACL is not kept, so set a default ACL on the directory.

Without --mode, a FILE that everybody can read is refused if it would have a decrypted or sensitive value, or if its template
reads one. Such a FILE has mode 600 if it is new. So has one that may get a secret later: there is an identity, and a policy
has secret patterns for its keys. Nor is a decrypted value printed if standard output is a file that everybody can read.

--check and --then are shell commands. --check gets the path of the new file in RAFTLINE_FILE. That file is hidden, and has
the directory and extension of FILE. Go's globs match hidden files, so Prometheus may load it before the check rejects it:
give such a program the name of FILE, or [^.]*.yml.

A --then that has failed runs again at each start, until it succeeds. Without --watch, one that a stop has ended runs
again at the next start too. That is noted in the modification time of FILE. If
raftline cannot set that time, or the hook may have restarted raftline, it only warns that the hook is due.

With --watch, whatever has failed is tried again after a pause that doubles from 1 s: up to a minute for --then, and up to 8
s for --check, the template and FILE. At the start, a broken template, a FILE that is refused or cannot be written, or a
secret that cannot be decrypted ends raftline with status 2.

render reads the environment: a layer, or a section or key in it, over its bases. only: before a name reads the layer alone.

With --format, the arguments are layers, with their bases, optional: and only: as for raftline env. A key of a later layer overrides
that of an earlier one, and a list or a JSON object is replaced as a whole. Sensitive values are not masked. If every PREFIX
ends with /, the extension of FILE can stand in for --format. docs/reference/documents.md has the rules for types and order,
and docs/reference/spring-boot.md those for properties.

Templates use the Liquid language (liquidjs.com) with the filters below. Included files must be in the template's directory.
docs/reference/cli-conventions.md has the rules for conditions, and for acting on changes.

  {{ "/app/port" | key }}            a value; an error if the key does not exist
  {{ "/app/port" | key: "80" }}      a value, or 80
  {{ "only:/app/port" | key }}       a value that the layer has itself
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
template {{ "/app/keystore" | key -}}, whose dash drops the newline after it. YAML output has such a value as !!binary.

If a key, a layer or a base is missing, or all layers are empty, nothing is written, and the exit status is 1. With --watch, FILE stays unchanged.

--cache-file works as for raftline env. It keeps the keys of the last rendering that passed --check.

  raftline render /common/ /production/ --format json
  raftline render /production/ --out shop.properties --watch --then 'systemctl restart shop'
  raftline render site.liquid --out /etc/nginx/site.conf --watch --then 'nginx -s reload'
  raftline render ha.liquid --out ha.cfg --check 'haproxy -c -f "$RAFTLINE_FILE"'`,
  flags: RENDER_FLAGS,
  arity: [1, Number.POSITIVE_INFINITY],
  async perform(invocation, context) {
    const { out, watch, check, then } = invocation.flags;
    if (out === undefined && (watch || check !== undefined || then !== undefined))
      throw new UsageError('render: --watch, --check and --then require --out');
    const { args, flags } = invocation;
    for (const name of ['settle', 'keep-last'] as const)
      if (!watch && flags[name] !== undefined) throw new UsageError(`render: --${name} requires --watch`);
    if (out === undefined && flags.mode !== undefined) throw new UsageError('render: --mode requires --out');
    const hasIdentity = flags.identity !== undefined || hasIdentityVariable();
    const mode = out === undefined ? undefined : new OutputMode(out, flags.mode, hasIdentity);
    const format = renderedFormatOf(invocation);
    const template = format === undefined ? args[0] : undefined;
    const cacheFile = flags['cache-file'];
    if (cacheFile && [template, out].some(other => other && resolve(other) === resolve(cacheFile)))
      throw new UsageError('render: --cache-file must be another file than the template and --out');
    const subject = args.map(arg => quoteIfNeeded(arg)).join(' ');
    const layers = format && parseLayers(args, keyPrefix);
    const prefixes = layers?.prefixes ?? [];
    // Each renderer loads libraries that the other does not need.
    const documents = format && (await import('./document-renderer.ts'));
    const findSecrets = format && documents?.secretFinderOf(format);
    const view = openCommandView('render', `the data of ${subject}`, invocation, context.client, {
      layers,
      reader: format && documents?.readerOf(format),
      readsEnvironments: format === undefined,
      findSecrets,
      endsForRestart: true,
    });
    const report = findingPrinter('render');
    const changeTracker = new ChangeTracker(settlePolicyOf(invocation));
    changeTracker.track(view);
    const options = {
      isQuiet: flags.quiet === true,
      policies: new RenderPolicies(context.client, view),
      onRead: () => changeTracker.markSeen(),
    };
    const services = new ServiceLists(view, context.client, {
      keepsLast: flags['keep-last'] === true,
      cacheFile,
    });
    const renderer =
      format === undefined || documents === undefined
        ? new (await import('./template-renderer.ts')).TemplateRenderer(args[0] ?? '', view, {
            ...options,
            services,
            needsPolicies: () => cacheFile !== undefined || mode?.dependsOnPolicies === true,
            decodesBinary: flags.bytes === true,
          })
        : new documents.DocumentRenderer(prefixes, view, { ...options, format });
    return runUntilStopped(context, async stopSignal => {
      const write = (rendering: Rendering) => writeOutput(rendering, invocation, mode, report);
      if (out === undefined) return renderOnce({ renderer, write, hook: undefined }, stopSignal);
      const hook =
        then === undefined
          ? undefined
          : new DueHook(out, () => runThen(out, then), { isWatching: watch === true });
      const job = { renderer, view, changeTracker, subject, out, hook, write };
      const status = watch ? new RenderLoop(job, stopSignal).run() : renderOnce(job, stopSignal);
      return status.finally(() => hook?.close(stopSignal));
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

async function renderOnce(
  { renderer, write, hook }: Pick<RenderLoopOptions, 'renderer' | 'write' | 'hook'>,
  stopSignal: AbortSignal,
): Promise<number> {
  const { status, isReplaced, problem } = await renderer
    .render()
    .then(write, error => failedWrite(renderer.describeError(error)));
  if (problem !== undefined) printError(problem.message);
  if (hook === undefined || problem?.needsRepair) return status;
  // A hook that is due concerns the file as it is, also if this rendering has failed.
  await (isReplaced ? hook.run(stopSignal) : hook.resume(stopSignal));
  return status || hook.status;
}

/** Writes the result to standard output, or to the file if `--check` accepts it. */
async function writeOutput(
  rendering: Rendering,
  invocation: RenderInvocation,
  mode: OutputMode | undefined,
  report: FindingPrinter,
): Promise<WriteOutcome> {
  const { content, findings, decryptedKeys, saveCache } = rendering;
  report(findings);
  const { out, check, watch } = invocation.flags;
  // A device such as /dev/stdout is written to directly. Replacing it would turn it into a regular file.
  const isFile = out !== undefined && (statSync(out, { throwIfNoEntry: false })?.isFile() ?? true);
  if (!isFile) {
    if (out === undefined) assertPrivateOutput(decryptedKeys, 'write it with --out');
    saveCache();
    if (out === undefined) await write(content);
    else await writeToDevice(out, content, { isStream: watch === true });
    return { status: 0, isReplaced: false };
  }
  const name = quoteIfNeeded(out);
  const refusal = mode?.findRefusal(rendering);
  if (refusal !== undefined) return failedWrite(refusal);
  const { note, ...modeOptions } = mode?.choose(rendering) ?? {};
  const atomicFile = stageIfChanged(out, content, {
    ...modeOptions,
    mayOverwrite: true,
    keepsExtension: check !== undefined,
  });
  if (atomicFile === undefined) {
    saveCache();
    if (!watch) printOutcome(invocation, `${name} is unchanged`);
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
  atomicFile.commit();
  if (note !== undefined) printNote(invocation, note);
  saveCache();
  printOutcome(invocation, `${name} is written`);
  return { status: 0, isReplaced: true };
}

function printOutcome({ flags }: RenderInvocation, message: string): void {
  if (!flags.json && !flags.quiet) printLogLine(message);
}

/** Runs `--then`, and resolves with its exit status. */
async function runThen(out: string, then: string): Promise<number> {
  const status = await runShell(then);
  if (status !== 0)
    printError(`render: ${quoteIfNeeded(out)} is written, but ${quoteIfNeeded(then)} exited with ${status}`);
  return status;
}

/** Runs a command line, and resolves with its exit status. */
function runShell(line: string, env: Readonly<Record<string, string>> = {}): Promise<number> {
  return runHook([line], { commandName: 'render', env, isShellLine: true });
}
