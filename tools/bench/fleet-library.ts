/* The steps of the table `fleet`, for applications that use the client library. They all run in this process. */
import { pathToFileURL } from 'node:url';
import { type Client, connect as connectThisVersion } from '../../client/client.ts';
import type { Settings } from '../../client/views/settings.ts';
import { type FleetResult, type FleetTask, valueOfSize } from './requests.ts';

/** As in etcd-load/fleet.go. Within this time, the library retries as it would in production. */
const PATIENCE_MS = 60_000;

/** Registrations are spread over this many services. */
const SERVICE_COUNT = 100;

interface Application {
  readonly number: number;
  readonly client: Client;
  readonly settings: Settings<Record<string, string>>;
}

/** The applications that have started, and the client that has written the keys. */
let applications: Application[] = [];
let admin: Client;
let connect = connectThisVersion;

const nameOf = (n: number): string => String(n).padStart(4, '0');

/** Waits for all applications at once. Those that fail or time out leave the fleet, and their errors are returned. */
async function eachApplication(act: (application: Application) => Promise<unknown>): Promise<string[]> {
  let timer: NodeJS.Timeout | undefined;
  const timeout = new Promise<never>((_, reject) => {
    timer = setTimeout(() => reject(new Error(`timed out after ${PATIENCE_MS / 1_000} s`)), PATIENCE_MS);
  });
  const results = await Promise.allSettled(applications.map(each => Promise.race([act(each), timeout])));
  clearTimeout(timer);
  applications = applications.filter((_, n) => results[n]?.status === 'fulfilled');
  return results.flatMap(result => (result.status === 'rejected' ? [(result.reason as Error).message] : []));
}

async function seed({ addresses, prefix, keys, size, library }: FleetTask): Promise<string[]> {
  if (library !== undefined) ({ connect } = await import(pathToFileURL(library).href));
  admin = connect([...addresses]);
  for (let n = 0; n < keys; n += 1) await admin.set(prefix + nameOf(n), valueOfSize(size));
  return [];
}

function start({ addresses, prefix, keys, size, applications: length = 0 }: FleetTask): Promise<string[]> {
  const defaults = Object.fromEntries(Array.from({ length: keys }, (_, n) => [nameOf(n), '']));
  applications = Array.from({ length }, (_, number) => {
    const client = connect([...addresses]);
    return { number, client, settings: client.settings(prefix, defaults) };
  });
  return eachApplication(async ({ settings }) => {
    await settings.$ready;
    if (settings[nameOf(keys - 1)] !== valueOfSize(size)) throw new Error('a setting has its default');
  });
}

function register(): Promise<string[]> {
  return eachApplication(({ number, client }) =>
    client.register(`service-${number % SERVICE_COUNT}`, { id: nameOf(number), address: '127.0.0.1:80' }),
  );
}

function stop(): Promise<string[]> {
  return eachApplication(({ client }) => client.close());
}

async function change({ prefix, size }: FleetTask): Promise<string[]> {
  const errors = eachApplication(
    ({ settings }) =>
      new Promise<void>(resolve => {
        const stopListening = settings.$onChange(() => {
          stopListening();
          resolve();
        });
      }),
  );
  await admin.set(prefix + nameOf(0), String(performance.now()).padEnd(size, 'v'));
  return errors;
}

async function failover({ prefix, size, pid, hang }: FleetTask): Promise<string[]> {
  if (!pid) throw new Error('the leader has no process id');
  process.kill(pid, hang ? 'SIGSTOP' : 'SIGKILL');
  return admin.set(prefix + nameOf(0), valueOfSize(size), { timeout: PATIENCE_MS }).then(
    () => [],
    (error: Error) => [error.message],
  );
}

const STEPS: { readonly [Step in FleetTask['step']]?: typeof seed } = {
  seed,
  start,
  register,
  stop,
  change,
  failover,
};

export async function runFleetStep(task: FleetTask): Promise<FleetResult> {
  const step = STEPS[task.step];
  if (step === undefined) throw new Error(`the client library has no step ${task.step}`);
  const cpu = process.cpuUsage();
  const startedAt = performance.now();
  const errors = await step(task);
  const { user, system } = process.cpuUsage(cpu);
  return { ms: performance.now() - startedAt, cpuMs: (user + system) / 1_000, errors };
}
