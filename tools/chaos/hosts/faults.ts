/* The passing faults. Each function returns once its fault is repaired. */
import { renameSync, rmSync, writeFileSync } from 'node:fs';
import { setTimeout as pause } from 'node:timers/promises';
import { poll } from '../../../lab/cluster/poll.ts';
import type { LogKind, LogReader } from '../../shared/log-reader.ts';
import { runProgram, succeeds } from '../programs.ts';
import { type ExitReason, serviceKeyOf } from './applications.ts';
import type { Fleet } from './fleet.ts';
import type { Disk } from './host.ts';
import { listLeases } from './leases.ts';
import { type Login, PASSWORD, ROLE, USER } from './store.ts';

/** Longer than the time between two renewals of a lease, and than three health checks. */
const FAULT_MS = 4_000;
/** The limit of a wait for an application to notice a fault. If it does not, the fault goes on without that. */
const NOTICE_TIMEOUT_MS = 30_000;
/** Long enough for a burst to fill a socket, and shorter than three health checks. */
const BURST_PAUSE_MS = 500;
const HOLDERS = ['lock', 'elect'];
const WRAPPERS = ['env', 'register', ...HOLDERS];
const COMMANDS = [...WRAPPERS, 'render', 'mirror'];

/** Judges the applications while a fault lasts. */
export interface Probe {
  fail(application: string, problem: string): void;
  /** Fails those that do not have the current version, or do not renew their leases. */
  expectWorking(applications: readonly string[]): Promise<void>;
  /** No lease is renewed during the action, which is too short for a loss unless the machine is busy. */
  whileRenewalsFail(action: () => Promise<void>): Promise<void>;
}

export interface HostFault {
  readonly description: string;
  readonly apply: (fleet: Fleet, probe: Probe) => Promise<void>;
  /** `password` by default. */
  readonly login?: Login;
  readonly needsMounts?: true;
  /** The reasons that it gives an application to exit. */
  readonly causes?: readonly ExitReason[];
  /** The instance of `register` must stay registered throughout. */
  readonly keepsRegistration?: true;
}

export const HOST_FAULTS = {
  'full-log': {
    description: 'the disk of the logs is full, while a health check fails and passes again',
    needsMounts: true,
    async apply(fleet) {
      await fleet.host.fill('log');
      await interruptHealth(fleet);
      await changeAndWait(fleet);
      await fleet.host.empty('log');
    },
  },
  'full-tmp': fullDisk('tmp', 'the temporary directory'),
  'full-cache': fullDisk('cache', 'the disk of the cache files'),
  'full-output': fullDisk('output', 'the disk of the rendered file'),
  descriptors: {
    description: 'no application has a free file descriptor',
    keepsRegistration: true,
    async apply(fleet) {
      const undoSteps = await Promise.all(fleet.instances.map(({ pid }) => exhaustDescriptors(pid)));
      await changeAndWait(fleet);
      await Promise.all(undoSteps.map(undo => undo()));
    },
  },
  suspension: {
    description: 'the applications are suspended until their leases have expired',
    causes: ['lost lease'],
    async apply(fleet) {
      const { store } = fleet;
      await whileSuspended(fleet, async () => {
        await store.change();
        await waitFor(async () => (await listLeases(store.operator)).length === 0);
      });
    },
  },
  restart: {
    description: 'the commands are restarted, while the hook of render fails',
    async apply(fleet) {
      const render = fleet.instanceOf('render');
      const failures = render.lines('failed-hooks').length;
      writeFileSync(fleet.host.hookFailureFile, '');
      await fleet.store.change();
      // The second run shows that render has seen the first one fail.
      await waitFor(() => render.lines('failed-hooks').length >= failures + 2);
      await restart(fleet, COMMANDS);
      rmSync(fleet.host.hookFailureFile);
    },
  },
  hooks: {
    description: 'the check of render fails, and then its hook',
    async apply(fleet) {
      const { checkFailureFile, hookFailureFile } = fleet.host;
      const render = fleet.instanceOf('render');
      const failures = render.lines('failed-hooks').length;
      for (const file of [checkFailureFile, hookFailureFile]) writeFileSync(file, '');
      await changeAndWait(fleet);
      rmSync(checkFailureFile);
      await waitFor(() => render.lines('failed-hooks').length > failures);
      rmSync(hookFailureFile);
    },
  },
  deployment: {
    description: 'the program of env, the template and the directory of the output are missing for a while',
    keepsRegistration: true,
    async apply(fleet, probe) {
      const { host } = fleet;
      for (const file of [host.serverProgram, host.template]) rmSync(file);
      renameSync(host.outputDirectory, `${host.outputDirectory}.old`);
      await changeAndWait(fleet);
      if ((await fleet.instanceOf('env').askServer()) === undefined) probe.fail('env', 'its server was down');
      host.installServer();
      host.installTemplate();
      await pause(FAULT_MS);
      renameSync(`${host.outputDirectory}.old`, host.outputDirectory);
    },
  },
  'same-password': {
    description: 'the user is set again with the same password',
    keepsRegistration: true,
    async apply({ store }) {
      await store.operator.request('set-user', { user: USER, password: PASSWORD, roles: [ROLE.role] });
      await store.change();
    },
  },
  'new-user': {
    description: 'the user is removed, and created again',
    causes: ['lost lease'],
    async apply(fleet) {
      const { operator } = fleet.store;
      await operator.request('remove-user', { user: USER });
      await changeAndWait(fleet);
      await operator.request('set-user', { user: USER, password: PASSWORD, roles: [ROLE.role] });
    },
  },
  'wrong-role': {
    description: 'the role allows nothing, when a health check passes again',
    async apply(fleet, probe) {
      const passHealthChecks = await failHealthChecks(fleet);
      await probe.whileRenewalsFail(async () => {
        await setRole(fleet, { read: ['/other/'] });
        passHealthChecks();
        await changeAndWait(fleet);
        await setRole(fleet, ROLE);
      });
    },
  },
  quota: {
    description: 'the quotas of keys and leases are exceeded, when a health check passes again',
    async apply(fleet) {
      const passHealthChecks = await failHealthChecks(fleet);
      await setRole(fleet, { limits: { keys: 1, leases: 1 } });
      passHealthChecks();
      await changeAndWait(fleet);
      await setRole(fleet, { limits: { keys: 0, leases: 0 } });
    },
  },
  'watch-quota': {
    description: 'the quota of watches is full, while lock and elect start',
    async apply(fleet) {
      const { store } = fleet;
      // With one watch at each node, the quota is full wherever the applications are connected.
      const rivals = store.addresses.map(address => store.connect(USER, [address]));
      await Promise.all(rivals.map(client => client.cached('/app/').ready));
      await setRole(fleet, { limits: { watches: 1 } });
      await restart(fleet, HOLDERS);
      for (const name of HOLDERS) await waitFor(() => fleet.instanceOf(name).askServer());
      await changeAndWait(fleet);
      await setRole(fleet, { limits: { watches: 0 } });
      await Promise.all(rivals.map(client => client.close()));
    },
  },
  outage: {
    description: 'all nodes are down, until lock and elect have given up',
    causes: ['lost lease'],
    async apply(fleet) {
      await fleet.store.killNodes();
      await waitFor(() => HOLDERS.every(name => fleet.instanceOf(name).exit !== undefined));
      await fleet.store.startNodes();
    },
  },
  restore: {
    description: 'the cluster is restored from a backup that lacks the last change',
    causes: ['lost lease', 'lost write'],
    async apply(fleet) {
      const restore = await fleet.store.backUp();
      await changeAndWait(fleet);
      await restore();
    },
  },
  compaction: {
    description: 'the history that the watches need in order to resume is compacted',
    async apply(fleet, probe) {
      const { store } = fleet;
      const compact = async () => {
        // The nodes end the watches, and the applications notice that only after the compaction.
        await setRole(fleet, { write: ROLE.write });
        await setRole(fleet, ROLE);
        await store.change();
        const { rev } = await store.operator.set('/other', '');
        await store.operator.request('compact', { rev });
      };
      await probe.whileRenewalsFail(() => whileSuspended(fleet, compact));
    },
  },
  access: {
    description: 'access control is turned off, and on again',
    keepsRegistration: true,
    async apply(fleet) {
      await fleet.store.operator.request('access', { on: false });
      await changeAndWait(fleet);
      await fleet.store.operator.request('access', { on: true });
    },
  },
  'empty-cluster': {
    description: 'all nodes start without their volumes, and the keys are written again later',
    causes: ['lost lease', 'lost write'],
    async apply(fleet, probe) {
      const { store } = fleet;
      await store.loseVolumes();
      await waitFor(() => isRegistered(fleet));
      await pause(FAULT_MS);
      // They must still have the last version, and not their defaults.
      await probe.expectWorking(['lines watch', 'grpc watch', 'env', 'render']);
      await store.provision();
    },
  },
  // The commands keep the logs of these faults, so they come last.
  'log-burst': {
    description: 'the servers write a burst to the socket that they share with their wrappers',
    async apply(fleet, probe) {
      const logs = await restartWithLogs(fleet, 'socket');
      await interruptHealth(fleet);
      // The other wrappers lose their connections.
      await fleet.store.restartInTurn();
      await probe.expectWorking(WRAPPERS);
      for (const log of logs) log.pause();
      const replies = WRAPPERS.map(name => fleet.instanceOf(name).askServer('/burst'));
      await pause(BURST_PAUSE_MS);
      for (const log of logs) log.resume();
      await Promise.all(replies);
    },
  },
  'stalled-log': {
    description: 'the terminals of the commands get Ctrl-S, while a health check fails and a lock is lost',
    causes: ['lost lease'],
    async apply(fleet, probe) {
      const logs = await restartWithLogs(fleet, 'terminal');
      await Promise.all(logs.map(log => log.stall()));
      await interruptHealth(fleet);
      await fleet.store.change();
      await probe.expectWorking(COMMANDS);
      const lock = fleet.instanceOf('lock');
      const key = (await lock.askServer())?.lockKey;
      if (key !== undefined) await fleet.store.operator.remove(key);
      if (!(await waitFor(async () => (await lock.askServer()) === undefined)))
        probe.fail('lock', 'its server ran on without the lock');
      for (const log of logs) log.resume();
    },
  },
  'closed-log': {
    description: 'the readers of the logs have gone, while a health check fails and passes again',
    async apply(fleet) {
      for (const log of await restartWithLogs(fleet, 'pipe')) log.leave();
      await interruptHealth(fleet);
      await fleet.store.change();
    },
  },
  'renewed-cert': {
    description: 'all certificates are renewed, and the nodes are restarted in turn',
    login: 'certificate',
    keepsRegistration: true,
    async apply({ store, host }) {
      await store.issueCertificates();
      host.installCertificate(USER);
      await store.restartInTurn();
    },
  },
  'other-cert': {
    description: 'the applications get the certificate of a new user, and the old user is removed',
    login: 'certificate',
    causes: ['lost lease', 'rejected certificate'],
    async apply({ store, host }) {
      const user = 'successor';
      await store.issueCertificates('--user', user);
      await store.operator.request('set-user', { user, roles: [ROLE.role] });
      host.installCertificate(user);
      await store.operator.request('remove-user', { user: USER });
      await store.change();
    },
  },
} satisfies Record<string, HostFault>;

export type HostFaultName = keyof typeof HOST_FAULTS;

function fullDisk(disk: Disk, subject: string): HostFault {
  return {
    description: `${subject} is full`,
    needsMounts: true,
    keepsRegistration: true,
    async apply(fleet) {
      await fleet.host.fill(disk);
      await changeAndWait(fleet);
      await fleet.host.empty(disk);
    },
  };
}

/** Gives the applications something to do while the fault lasts. */
async function changeAndWait({ store }: Fleet): Promise<void> {
  await Promise.all([store.change(), pause(FAULT_MS)]);
}

function waitFor(condition: () => unknown): Promise<unknown> {
  return poll(condition, NOTICE_TIMEOUT_MS, 200);
}

async function restart(fleet: Fleet, names: readonly string[]): Promise<void> {
  await Promise.all(names.map(name => fleet.instanceOf(name).restart()));
}

/** Restarts the commands, each with its own log of this kind. Resolves with the logs once the servers run. */
async function restartWithLogs(fleet: Fleet, kind: LogKind): Promise<LogReader[]> {
  const instances = COMMANDS.map(name => fleet.instanceOf(name));
  await Promise.all(instances.map(instance => instance.restart(kind)));
  for (const name of WRAPPERS) await waitFor(() => fleet.instanceOf(name).askServer());
  await waitFor(() => isRegistered(fleet));
  return instances.flatMap(({ logReader }) => logReader ?? []);
}

function setRole({ store }: Fleet, fields: object): Promise<unknown> {
  return store.operator.request('set-role', { role: ROLE.role, ...fields });
}

async function isRegistered(fleet: Fleet): Promise<boolean> {
  return (await fleet.store.operator.get(serviceKeyOf(fleet.instanceOf('register')))).value !== null;
}

/** Fails the health checks until `register` has withdrawn its instance. Resolves with the function that repairs them. */
async function failHealthChecks(fleet: Fleet): Promise<() => void> {
  writeFileSync(fleet.host.serverFailureFile, '');
  await waitFor(async () => !(await isRegistered(fleet)));
  return () => rmSync(fleet.host.serverFailureFile);
}

/** Makes `register` withdraw its instance and register it again, which it reports in its log. */
async function interruptHealth(fleet: Fleet): Promise<void> {
  const passHealthChecks = await failHealthChecks(fleet);
  passHealthChecks();
  await waitFor(() => isRegistered(fleet));
}

async function whileSuspended({ instances }: Fleet, action: () => Promise<void>): Promise<void> {
  for (const instance of instances) instance.signal('SIGSTOP');
  await action();
  for (const instance of instances) instance.signal('SIGCONT');
}

/** Lowers the soft limit of a process to the three standard streams. Returns the function that undoes that. */
async function exhaustDescriptors(pid: number | undefined): Promise<() => Promise<unknown>> {
  const target = `--pid=${pid}`;
  const { stdout } = await runProgram('prlimit', [target, '--nofile', '--output=SOFT', '--noheadings']);
  await runProgram('prlimit', [target, '--nofile=3:']);
  // The process may have exited by then.
  return () => succeeds('prlimit', [target, `--nofile=${stdout.trim()}:`]);
}
