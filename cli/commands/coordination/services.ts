import type { CacheChange, Client, Instance, Registration } from '../../../client/client.ts';
import { withAnySignal } from '../../../client/connection/signals.ts';
import { instanceOf, servicePrefix } from '../../../client/coordination/instance.ts';
import { isTemporary } from '../../../client/coordination/registration.ts';
import { ClientError, isDenial } from '../../../client/errors.ts';
import { ENDING_FOR_RESTART } from '../../../client/views/denials.ts';
import { parseJson } from '../../../src/wire/json.ts';
import { byCodePoint } from '../../../src/wire/key-order.ts';
import { ChildCommand } from '../../program/child-command.ts';
import { sleep } from '../../program/clock.ts';
import {
  type CommandContext,
  clientCommand,
  rejectAtPrompt,
  reportNoResult,
  runUntilStopped,
  streamUntilStopped,
  whenAborted,
} from '../../program/command-context.ts';
import { type Flags, type Invocation, UsageError } from '../../program/command-spec.ts';
import {
  formatCount,
  print,
  printError,
  printLogLine,
  printTable,
  quoteIfNeeded,
} from '../../program/output.ts';
import { reserveChildSignals } from '../../program/signals.ts';
import { flushOutput } from '../../program/standard-streams.ts';
import { strippedQuotesHint } from '../../program/windows.ts';
import { warnWhenStale } from '../../watching/stale-warning.ts';
import { type CheckFailure, runHealthCheck } from './health-check.ts';
import { TTL_FLAG } from './lock.ts';

const DEFAULT_CHECK_INTERVAL_MS = 10_000;
/** The first interval is short, because the server may still be starting. It doubles until a check has passed. */
const FIRST_CHECK_INTERVAL_MS = 1_000;
const MIN_CHECK_TIMEOUT_MS = 10_000;
/** How long a shutdown waits for deregistration before it signals the child. */
const DEREGISTER_TIMEOUT_MS = 1_000;

const REGISTER_FLAGS = {
  meta: { type: 'string', value: 'JSON', about: 'metadata that clients receive with the instance' },
  check: {
    type: 'string',
    value: 'COMMAND',
    about: 'a health check; the instance is deregistered while this command fails',
  },
  every: { type: 'duration', about: 'the health check interval (default: 10s)' },
  failures: {
    type: 'integer',
    value: 'N',
    about: 'deregister only after this many failed checks in a row (default: 1)',
    min: 1,
  },
  drain: {
    type: 'duration',
    about: 'wait this long between deregistering and signalling COMMAND',
    min: 0,
  },
  ttl: TTL_FLAG,
  json: { type: 'boolean', about: 'print the instance as a JSON object' },
} satisfies Flags;

type RegisterInvocation = Invocation<typeof REGISTER_FLAGS>;

export const register = clientCommand({
  name: 'register',
  staysConnected: true,
  hasSession: true,
  about: 'registers a service instance for discovery',
  usage: 'register SERVICE ID ADDRESS [OPTIONS] [-- COMMAND…]',
  details: `The instance stays registered until Ctrl-C, or while COMMAND runs. On SIGTERM or SIGINT, the
instance is deregistered before COMMAND gets the signal, so that clients stop using it first. If this process
is killed, the instance expires after --ttl seconds.`,
  examples: [
    'raftline register web web-1 10.0.0.5:8080 --drain 5s -- ./web-server',
    `raftline register web web-1 10.0.0.5:8080 --meta '{"zone":"a"}' \\
  --check 'curl -fs localhost:8080/health'`,
  ],
  flags: REGISTER_FLAGS,
  arity: [3, 3],
  takesCommand: true,
  async perform(invocation, context) {
    const { childArgv, flags } = invocation;
    const { check, drain } = flags;
    for (const name of ['every', 'failures'] as const)
      if (flags[name] !== undefined && check === undefined)
        throw new UsageError(`register: --${name} requires --check`);
    if (drain !== undefined && childArgv.length === 0)
      throw new UsageError('register: --drain requires a COMMAND, after --');
    if (childArgv.length > 0) {
      rejectAtPrompt('register', context);
      reserveChildSignals();
    }
    const registration = new ManagedRegistration(invocation, context.client);
    return runUntilStopped(context, async stopSignal => {
      const ignoreIfStopped = (error: unknown): void => {
        if (!stopSignal.aborted) throw error;
      };
      try {
        // Without a health check, register before starting the command, so that the command never starts if the
        // registration fails. With a health check, the command must start first, or the check could not pass.
        if (check === undefined) await registration.register(stopSignal).catch(ignoreIfStopped);
        await flushOutput();
        if (childArgv.length > 0 && !stopSignal.aborted)
          return await runRegistered(childArgv, registration, drain);
        await registration.maintain(stopSignal).catch(ignoreIfStopped);
        return 0;
      } finally {
        await registration.deregister();
      }
    });
  },
});

/** Runs the command of a registered instance, and resolves with its exit status. */
async function runRegistered(
  argv: readonly string[],
  registration: ManagedRegistration,
  drainMs: number | undefined,
): Promise<number> {
  const stopController = new AbortController();
  const exitController = new AbortController();
  async function beforeStop(interruption: AbortSignal): Promise<void> {
    stopController.abort();
    // A health check may be registering the instance just now.
    await maintenanceLoop.catch(() => {});
    await Promise.race([registration.deregister(), sleep(DEREGISTER_TIMEOUT_MS, exitController.signal)]);
    if (drainMs !== undefined)
      await withAnySignal([interruption, exitController.signal], signal => sleep(drainMs, signal));
  }
  const stopsChildFirst = drainMs !== undefined;
  const child = new ChildCommand(argv, {
    commandName: 'register',
    isWrapped: true,
    beforeStop,
    stopsChildFirst,
  });
  const status = child.waitForExit().finally(() => exitController.abort());
  const maintenanceLoop = registration.maintain(
    AbortSignal.any([stopController.signal, exitController.signal]),
  );
  try {
    await maintenanceLoop;
  } catch (error) {
    await child.terminate(MIN_CHECK_TIMEOUT_MS);
    throw error;
  }
  return status;
}

/** Keeps an instance registered, either unconditionally or while its health check passes. */
class ManagedRegistration {
  readonly #client: Client;
  readonly #service: string;
  readonly #instance: Instance;
  readonly #flags: RegisterInvocation['flags'];
  #registration: Registration | undefined;
  #hasRegistered = false;
  #lastProblem = '';

  constructor({ args: [service = '', id = '', address = ''], flags }: RegisterInvocation, client: Client) {
    const { meta } = flags;
    this.#client = client;
    this.#service = service;
    this.#instance = { id, address, ...(meta !== undefined && { meta: parseMeta(meta) }) };
    this.#flags = flags;
  }

  get #name(): string {
    return `${quoteIfNeeded(this.#instance.id)} of ${quoteIfNeeded(this.#service)}`;
  }

  async register(signal: AbortSignal): Promise<void> {
    const { ttl, json, quiet } = this.#flags;
    const options = { signal, ...(ttl !== undefined && { ttl }) };
    const registration = await this.#client.register(this.#service, this.#instance, options);
    this.#registration = registration;
    this.#hasRegistered = true;
    const confirmation = json
      ? JSON.stringify({ service: this.#service, ...this.#instance, key: registration.key })
      : `${this.#name} is registered at ${quoteIfNeeded(this.#instance.address)}`;
    const printRegistered = () => {
      if (!quiet) printLogLine(confirmation);
    };
    // Report only changes of presence. The library itself warns of a `failure` while the instance is still registered.
    let lastAbsence = registration.isThere ? undefined : '';
    registration.onChange(() => {
      const absence = registration.isThere ? undefined : describeAbsence(registration);
      if (absence === lastAbsence) return;
      lastAbsence = absence;
      if (absence === undefined) printRegistered();
      else printError(`register: ${this.#name} ${absence}`);
    });
    printRegistered();
  }

  /** Keeps the instance registered while its check passes, until the signal is aborted. */
  async maintain(signal: AbortSignal): Promise<void> {
    const { check, every: intervalMs = DEFAULT_CHECK_INTERVAL_MS } = this.#flags;
    if (check === undefined) return whenAborted(signal);
    let delayMs = Math.min(FIRST_CHECK_INTERVAL_MS, intervalMs);
    for (let failures = 0; !signal.aborted; delayMs = Math.min(2 * delayMs, intervalMs)) {
      const failure = await runHealthCheck(check, Math.max(intervalMs, MIN_CHECK_TIMEOUT_MS), signal);
      if (signal.aborted) return;
      if (failure === undefined) {
        failures = 0;
        delayMs = intervalMs;
        await this.#tryRegister(signal);
      } else if (failure.isShortage) this.#reportProblem(`stays as it is: its check ${failure.problem}`);
      else await this.#handleFailedCheck(failure, ++failures);
      await sleep(delayMs, signal);
    }
  }

  /** `failures` counts the checks that have failed in a row, including this one. */
  async #handleFailedCheck({ problem, lastLine }: CheckFailure, failures: number): Promise<void> {
    const { failures: limit = 1 } = this.#flags;
    const output = lastLine && `: ${lastLine}`;
    if (this.#registration !== undefined && failures < limit) {
      const count = `${failures} of ${limit} failures`;
      printError(`register: ${this.#name} stays registered after ${count}: its check ${problem}${output}`);
      return;
    }
    this.#reportProblem(`is not registered: its check ${problem}`, output);
    await this.deregister();
  }

  /**
   * Registers the instance. If no node is reachable, the command keeps running and the next check retries. Once the
   * instance has been registered, an exceeded quota, a restore or a denial is retried too.
   */
  async #tryRegister(signal: AbortSignal): Promise<void> {
    try {
      if (this.#registration === undefined) await this.register(signal);
      this.#lastProblem = '';
    } catch (error) {
      if (signal.aborted) return;
      if (!(error instanceof ClientError)) throw error;
      const mayPass = isTemporary(error) || isDenial(error);
      if (!error.retry && !(this.#hasRegistered && mayPass)) throw error;
      this.#reportProblem(`is not registered yet: ${error.message}`);
    }
  }

  /** Prints a problem, suppressing consecutive duplicates. Details are not compared, since they may contain a time. */
  #reportProblem(message: string, details = ''): void {
    if (this.#lastProblem !== message) printError(`register: ${this.#name} ${message}${details}`);
    this.#lastProblem = message;
  }

  /** Deregisters the instance. A failure is reported when the client is closed. */
  async deregister(): Promise<void> {
    const registration = this.#registration;
    this.#registration = undefined;
    await registration?.withdraw().catch(() => {});
  }
}

/** Why an instance is not registered, as a phrase to print after its name. */
function describeAbsence({ successor, failure }: Registration): string {
  if (successor !== undefined) {
    const successorAddress = quoteIfNeeded(successor.address);
    return `was replaced by an instance at ${successorAddress}: it will be registered again once that one is gone`;
  }
  if (failure !== undefined) return `is not registered at the moment: ${failure.message}; retrying`;
  return 'is not registered at the moment: no node could be reached in time; retrying';
}

function parseMeta(text: string): unknown {
  const meta = parseJson(text);
  if (meta !== undefined) return meta;
  throw new UsageError(`register: --meta is not JSON: ${JSON.stringify(text)}${strippedQuotesHint(text)}`);
}

export const services = clientCommand({
  name: 'services',
  staysConnected: true,
  about: 'lists the services, or the instances of one',
  usage: 'services [SERVICE [--watch]]',
  details: `With a SERVICE, prints the id, address and metadata of each instance, and exits with 1 if there
are none. With --watch, prints "up" with those fields for each registration, and "down" with the id for each
removal.`,
  examples: ['raftline services web --watch'],
  flags: {
    watch: { type: 'boolean', about: 'keep running, and print each change' },
    json: { type: 'boolean', about: 'print JSON objects' },
  },
  arity: [0, 1],
  async perform(invocation, context) {
    const [service] = invocation.args;
    const { watch, json } = invocation.flags;
    if (service === undefined) {
      if (watch) throw new UsageError('services: --watch requires a SERVICE');
      return listServices(invocation, context);
    }
    if (watch)
      return streamUntilStopped(context, stopSignal =>
        watchInstances(context.client, service, Boolean(json), stopSignal),
      );
    const serviceList = context.client.services(service, ENDING_FOR_RESTART);
    try {
      await serviceList.ready;
      const instances = serviceList.list();
      const subject = `services ${quoteIfNeeded(service)} at ${context.client.address}`;
      if (instances.length === 0)
        return reportNoResult(invocation, `${subject}: no instances are registered`);
      if (json) for (const instance of instances) await print(JSON.stringify(instance));
      else await printTable(['ID', 'ADDRESS', 'META'], instances.map(instanceColumns));
      return 0;
    } finally {
      serviceList.close();
    }
  },
});

async function listServices(invocation: Invocation, { client, signal }: CommandContext): Promise<number> {
  const counts = [...(await client.serviceCounts(signal && { signal }))];
  if (counts.length === 0)
    return reportNoResult(invocation, `services at ${client.address}: none is registered`);
  if (invocation.flags.json)
    for (const [service, instances] of counts) await print(JSON.stringify({ service, instances }));
  else {
    const rows = counts.map(([service, count]) => [quoteIfNeeded(service), formatCount(count, 'instance')]);
    await printTable(['SERVICE', 'INSTANCES'], rows);
  }
  return 0;
}

/**
 * Prints a line for each instance that is registered or removed. Writes are chained, so that the lines stay in order.
 */
async function watchInstances(
  client: Client,
  service: string,
  isJson: boolean,
  stopSignal: AbortSignal,
): Promise<number> {
  const cache = client.cached(servicePrefix(service), ENDING_FOR_RESTART);
  let printQueue = Promise.resolve();
  cache.onChange(changes => {
    for (const line of describeChanges(cache.prefix, changes, isJson))
      printQueue = printQueue.then(() => print(line));
  });
  try {
    await Promise.race([cache.ready, whenAborted(stopSignal)]);
    warnWhenStale(cache, `services ${quoteIfNeeded(service)}`);
    await Promise.race([cache.ended, whenAborted(stopSignal)]);
    await printQueue;
    // A cache that is retrying after a denial also has a `failure`, which is no error if the user stops the command.
    if (cache.failure !== undefined && !stopSignal.aborted) throw cache.failure;
    return 0;
  } finally {
    cache.close();
  }
}

/** The lines for one revision: the removed instances and then the registered ones, each in the order of their ids. */
function describeChanges(prefix: string, changes: readonly CacheChange[], isJson: boolean): string[] {
  const down: string[] = [];
  const up: string[] = [];
  for (const { entry, before } of changes.toSorted((a, b) => byCodePoint(a.key, b.key))) {
    const [instance] = instanceOf(prefix, entry);
    const [previous] = instanceOf(prefix, before);
    if (instance !== undefined) {
      if (previous === undefined || formatInstance(previous) !== formatInstance(instance))
        up.push(isJson ? JSON.stringify({ type: 'up', ...instance }) : `up\t${formatInstance(instance)}`);
    } else if (previous !== undefined) {
      const { id } = previous;
      down.push(isJson ? JSON.stringify({ type: 'down', id }) : `down\t${quoteIfNeeded(id)}`);
    }
  }
  return [...down, ...up];
}

function formatInstance(instance: Instance): string {
  return instanceColumns(instance).join('\t');
}

function instanceColumns({ id, address, meta }: Instance): string[] {
  return [quoteIfNeeded(id), quoteIfNeeded(address), ...(meta === undefined ? [] : [JSON.stringify(meta)])];
}
