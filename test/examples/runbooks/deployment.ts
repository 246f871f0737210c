import { spawnSync } from 'node:child_process';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { connect } from '../../../client/client.ts';
import type { StatusReply } from '../../../client/results.ts';
import { freeAddresses } from '../../../tools/shared/free-ports.ts';
import { eventually } from '../../shared/cluster.ts';
import { makeScratchDirectory } from '../../shared/scratch.ts';
import { advance, isSimulated } from '../../shared/simulated.ts';
import { skip } from '../../shared/skip.ts';
import { allowWarnings } from '../../shared/warnings.ts';
import { Machine, type Site } from './machine.ts';
import { Runbook } from './runbook.ts';

export const ADMIN = { RAFTLINE_USER: 'me', RAFTLINE_PASSWORD: 'my password' };
export const SECRET_FILE = '/etc/raftline/secret';

/** The machines 10.0.0.1 to 10.0.0.4 of the guides, which are new for each test of the current suite. */
export class Deployment implements Site {
  #directory = '';
  #realAddresses: readonly string[] = [];
  readonly #machines = new Map<number, Machine>();
  readonly #applications = new Set<() => Promise<void>>();

  constructor() {
    const workingDirectory = process.cwd();
    allowWarnings('refused', 'user-reset');
    before(function () {
      if (spawnSync('openssl', ['version']).status !== 0) skip(this, 'needs openssl');
    });
    beforeEach(async () => {
      this.#directory = makeScratchDirectory();
      process.chdir(this.#directory);
      if (!isSimulated()) this.#realAddresses = await freeAddresses(4);
    });
    afterEach(async () => {
      process.chdir(workingDirectory);
      await Promise.allSettled([...this.#applications].map(finish => finish()));
      await this.stop(...this.#machines.keys());
      this.#machines.clear();
      rmSync(this.#directory, { recursive: true, force: true });
    });
  }

  realAddress(address: string): string {
    return this.#realAddresses[Number(/(\d):/.exec(address)?.[1]) - 1] ?? '';
  }

  hasLeader(): boolean {
    return [...this.#machines.values()].some(({ node }) => node?.inspector?.view()?.role === 'leader');
  }

  machine(number: number): Machine {
    const machine =
      this.#machines.get(number) ??
      new Machine(`10.0.0.${number}`, join(this.#directory, `m${number}`), this);
    this.#machines.set(number, machine);
    return machine;
  }

  /** The machines of n1, n2 and n3. */
  get founders(): readonly [Machine, Machine, Machine] {
    return [this.machine(1), this.machine(2), this.machine(3)];
  }

  async stop(...numbers: number[]): Promise<void> {
    await Promise.all(numbers.map(number => this.machine(number).stop()));
  }

  /** Copies a file to the machines 1 to 4. */
  distribute(path: string, content: string): void {
    for (const number of [1, 2, 3, 4]) this.machine(number).write(path, content);
  }

  /** Follows the setup guide up to the start of the nodes, and leaves each machine with its `serveCommand`. */
  async install(steps = new Runbook('cluster-setup', 'Bootstrap a cluster')): Promise<void> {
    const [first] = this.founders;
    await first.run(steps.next());
    await first.run(steps.next());
    this.distribute(SECRET_FILE, first.read(SECRET_FILE));
    const command = steps.next();
    for (const number of [1, 2, 3, 4])
      this.machine(number).serveCommand = command.replace('--id n1', `--id n${number}`);
  }

  /** Starts n1 to n3 with their `serveCommand`, and sets `/app/db`. */
  async startFounders(): Promise<void> {
    for (const machine of this.founders) await machine.start();
    await this.waitForVoters(1, 2, 3);
    await this.machine(1).run('raftline set /app/db pg');
  }

  /** Enables access control as the security guide says, and logs in on all machines. */
  async enableAccessControl(steps = new Runbook('security', 'Users and roles (RBAC)')): Promise<void> {
    await this.machine(1).run(steps.next(), ADMIN.RAFTLINE_PASSWORD);
    await this.machine(1).run(steps.next());
    for (const number of [1, 2, 3, 4]) Object.assign(this.machine(number).env, ADMIN);
  }

  /** The cluster that the setup guide ends with. */
  async setUp(): Promise<void> {
    await this.install();
    await this.startFounders();
    await this.enableAccessControl();
    await this.waitForVoters(1, 2, 3);
  }

  async status(number: number): Promise<Partial<StatusReply>> {
    return JSON.parse((await this.machine(number).attempt('raftline status --json')).out || '{}');
  }

  /** Waits until exactly the nodes of these machines are voters, follow a leader, and have applied the same entries. */
  async waitForVoters(...numbers: number[]): Promise<void> {
    let statuses: Partial<StatusReply>[] = [];
    const isSettled = ({ members = [], leader, applied, log, origin }: Partial<StatusReply>) =>
      leader &&
      origin !== undefined &&
      applied === log?.last &&
      applied === statuses[0]?.applied &&
      members.filter(({ role }) => role === 'voter').length === numbers.length;
    await eventually(
      () =>
        `the voters are on ${numbers}: ${JSON.stringify(statuses.map(({ notice, members }) => ({ notice, members })))}`,
      async () => {
        statuses = await Promise.all(numbers.map(number => this.status(number)));
        return statuses.every(isSettled);
      },
      20_000,
    );
  }

  /** Expects a cluster of these machines, in which each node has this value for `/app/db`. */
  async expectCluster(numbers: readonly number[], value = 'pg'): Promise<void> {
    await this.waitForVoters(...numbers);
    for (const number of numbers)
      expect(await this.machine(number).run('raftline get /app/db')).to.equal(`${value}\n`);
  }

  /** Follows the upgrade guide, and calls `change` while each node is stopped. */
  async restartRolling(change: (machine: Machine, id: string) => void, numbers = [1, 2, 3]): Promise<void> {
    for (const number of numbers)
      await Runbook.follow(['upgrades', 'Rolling restart'], async steps => {
        const machine = this.machine(number);
        await machine.stop();
        change(machine, `n${number}`);
        await machine.start();
        const status = steps.next();
        let out = '';
        await eventually(
          () => `n${number} has caught up: ${out}`,
          async () => {
            ({ out } = await machine.attempt(status));
            return new RegExp(`^n${number} .* (follower|leader) .* 0 +yes$`, 'm').test(out);
          },
        );
      });
  }

  /** Starts a simulated application on another machine. Returns a function that stops it, and checks its writes. */
  startApplication(key: string, login: { user?: string; password?: string } = {}): () => Promise<void> {
    const addresses = this.founders.map(({ address }) => address);
    const client = this.machine(9)
      .createHost()
      .adopt(() => connect(addresses, login));
    let isRunning = true;
    const writing = (async () => {
      let writes = 0;
      do {
        writes += 1;
        await client.add(key, 1);
        await advance(100);
      } while (isRunning);
      expect((await client.get(key)).value).to.equal(String(writes));
    })().finally(() => client.close());
    writing.catch(() => {}); // `finish` reports the error
    const finish = (): Promise<void> => {
      isRunning = false;
      this.#applications.delete(finish);
      return writing;
    };
    this.#applications.add(finish);
    return finish;
  }
}

/** A `serve` command with these flags in place of `--nodes`. */
export function withoutNodes(command: string, flags = ''): string {
  return command.replace(/--nodes \S+/, flags);
}
