/* Every way to use raftline: how it is started, and how the check can tell that it works. */
import { join } from 'node:path';
import { readOptionalFile } from '../../../cli/program/optional-file.ts';
import { runProgram } from '../programs.ts';
import { type Build, PROGRAM_SOURCES, programSource } from './build.ts';
import type { Host } from './host.ts';
import type { Instance, Launch } from './instance.ts';
import type { LeaseObserver } from './leases.ts';
import type { Store } from './store.ts';

/** Resolves with what is wrong with an instance, or with undefined. */
type Check = (instance: Instance, store: Store, leases: LeaseObserver) => Promise<string | undefined>;

/** The reasons for an exit that the manual gives, each with its status. */
export const EXIT_STATUS = { 'lost write': 1, 'lost lease': 3, 'rejected certificate': 4 };
export type ExitReason = keyof typeof EXIT_STATUS;

export interface Application {
  readonly name: string;
  readonly launch: (instance: Instance) => Launch;
  readonly checks: readonly Check[];
  /** The key of the lock or election that the instance believes it holds. */
  readonly heldKey?: (instance: Instance) => Promise<string | undefined>;
  /** The only exit that the manual allows it. */
  readonly endsAfter?: ExitReason;
}

export const serviceKeyOf = ({ id }: Instance) => `/services/web/${id}`;

function hasVersion(subject: string, read: (instance: Instance, store: Store) => unknown): Check {
  return async (instance, store) => {
    const found = await read(instance, store);
    return found === store.version ? undefined : `${subject} has ${found ?? 'nothing'}, not ${store.version}`;
  };
}

function keepsAlive(subject: string, keyOf: (instance: Instance) => unknown): Check {
  return async (instance, _, leases) => {
    const key = await keyOf(instance);
    const isAlive = typeof key === 'string' && (await leases.isKeptAlive(key));
    return isAlive ? undefined : `${subject} is missing, or is not renewed`;
  };
}

const versionIn = (file: string) => /version-\d+/.exec(readOptionalFile(file))?.[0];
const lockKeyOf = async (instance: Instance) => (await instance.askServer())?.lockKey;
const leaderKeyOf = async (instance: Instance) => instance.reported('leads')?.match(/^\/.*/)?.[0];

const CALLS = hasVersion(
  'its copy',
  async ({ id }, { operator }) => (await operator.get(`/copies/${id}`)).value,
);
const WATCH = hasVersion('its watch', instance => instance.reported('watch'));
const SETTINGS = hasVersion('its settings object', instance => instance.reported('settings'));
const CACHE = hasVersion('its cache file', ({ cacheFile }) => versionIn(cacheFile));
const REGISTRATION = keepsAlive('its registration', serviceKeyOf);

/** A server may be restarted only for new variables. */
const SERVER: Check = async instance => {
  if (instance.lines('starts').some((version, index, all) => version === all[index - 1]))
    return 'its server was restarted without a reason';
  return (await instance.askServer()) === undefined ? 'its server does not answer' : undefined;
};

export async function listApplications(build: Build, store: Store, host: Host): Promise<Application[]> {
  return [
    ...libraryApplications(build, store),
    ...(await otherLanguages(build, host)),
    ...commands(build, store, host),
  ];
}

function libraryApplications({ library }: Build, { addresses, grpcAddresses }: Store): Application[] {
  const transports = { lines: addresses, grpc: grpcAddresses.map(address => `grpcs://${address}`) };
  return Object.entries(transports).flatMap(([transport, list]) => {
    const launch =
      (mode: string) =>
      ({ id, cacheFile }: Instance): Launch => ({
        argv: [process.execPath, programSource('library'), library, mode, id, cacheFile],
        env: { RAFTLINE_ADDRESS: list.join() },
        reports: true,
      });
    return [
      {
        name: `${transport} calls`,
        launch: launch('calls'),
        checks: [CALLS, REGISTRATION, keepsAlive('its leadership', leaderKeyOf)],
        heldKey: leaderKeyOf,
      },
      { name: `${transport} watch`, launch: launch('watch'), checks: [WATCH, SETTINGS, CACHE] },
    ];
  });
}

async function otherLanguages(build: Build, host: Host): Promise<Application[]> {
  // `python3` may be a slow script that chooses a version.
  const { stdout: python } = await runProgram('python3', ['-c', 'import sys; print(sys.executable)']);
  const programs = {
    python: [python.trim(), '-B', join(PROGRAM_SOURCES, 'application.py')],
    go: [await build.compileGoApplication(join(host.directory, 'go'))],
  };
  return Object.entries(programs).flatMap(([language, program]): Application[] => {
    const launch =
      (mode: string) =>
      ({ id }: Instance): Launch => ({
        argv: [...program, mode, id],
        env: { PYTHONPATH: build.clients },
        reports: true,
      });
    return [
      {
        name: `${language} calls`,
        launch: launch('calls'),
        checks: [CALLS],
        endsAfter: 'rejected certificate',
      },
      {
        name: `${language} watch`,
        launch: launch('watch'),
        checks: [WATCH],
        endsAfter: 'rejected certificate',
      },
    ];
  });
}

function commands({ program }: Build, { target }: Store, host: Host): Application[] {
  const raftline = (...args: string[]): Launch => ({ argv: [process.execPath, program, ...args] });
  const wrap = (instance: Instance, ...args: string[]) =>
    raftline(...args, '--', host.serverProgram, instance.file(''), host.serverFailureFile);
  const holder = (name: string): Application => ({
    name,
    launch: instance => wrap(instance, name, instance.id),
    checks: [SERVER, keepsAlive('its key', lockKeyOf)],
    heldKey: lockKeyOf,
    endsAfter: 'lost lease',
  });
  return [
    {
      name: 'env',
      launch: instance => wrap(instance, 'env', '/app/', '--watch', '--cache-file', instance.cacheFile),
      checks: [
        SERVER,
        hasVersion('its server', async instance => (await instance.askServer())?.version),
        CACHE,
      ],
    },
    {
      name: 'register',
      launch: instance =>
        wrap(
          instance,
          ...['register', 'web', instance.id, instance.file('socket'), '--drain', '500ms'],
          ...[
            '--check',
            `curl -fsS --noproxy '*' --unix-socket '${instance.file('socket')}' localhost/health`,
          ],
          ...['--every', '500ms', '--failures', '3'],
        ),
      checks: [SERVER, REGISTRATION],
    },
    holder('lock'),
    holder('elect'),
    {
      name: 'render',
      launch: instance => {
        const { outputFile, cacheFile } = instance;
        const fail = `echo >> '${instance.file('failed-hooks')}'; exit 1`;
        const load = `cp '${outputFile}' '${instance.file('loaded')}'`;
        return raftline(
          ...['render', host.template, '--out', outputFile, '--watch', '--cache-file', cacheFile],
          ...['--check', `test -s "$RAFTLINE_FILE" && test ! -e '${host.checkFailureFile}'`],
          ...['--then', `if test -e '${host.hookFailureFile}'; then ${fail}; else ${load}; fi`],
        );
      },
      checks: [
        hasVersion('its output', ({ outputFile }) => versionIn(outputFile)),
        hasVersion('the file that its hook has loaded', instance => versionIn(instance.file('loaded'))),
        CACHE,
      ],
    },
    {
      name: 'mirror',
      launch: ({ id }) => raftline('mirror', '/app/', '--to', target.address, '--as', `/${id}/`),
      checks: [
        hasVersion(
          'its copy',
          async ({ id }, store) => (await store.targetOperator.get(`/${id}/version`)).value,
        ),
      ],
      endsAfter: 'lost write',
    },
  ];
}
