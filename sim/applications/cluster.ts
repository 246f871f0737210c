import { type Client, ClientError } from '../../client/client.ts';
import type { Address } from '../../src/wire/address.ts';
import { createMachines, MAX_PACKET_BYTES, Machine, NODE_FAULTS, type NodeFault } from './machine.ts';
import { FAULT_DURATIONS_MS, type Run } from './run.ts';

/** Outlasts all faults of a run. */
const MEMBERSHIP_TIMEOUT_MS = 60_000;
const RETRY_INTERVAL_MS = 200;
/** Covers the detection of a stalled link, and an election. */
const LARGE_WRITE_TIMEOUT_MS = 3_000;
/** On a slow link, this takes longer than the detection of a stuck one. */
const SLOW_WRITE_BYTES = 300_000;
const SLOW_WRITE_TIMEOUT_MS = 60_000;

/** The machines of a run, their faults, and the operator who adds, moves and replaces them. */
export class Cluster {
  members: readonly Machine[];
  readonly #run: Run;
  readonly #spare: Machine;
  /** The machines that run, members or not. */
  #machines: readonly Machine[];
  /** Set while a fault must stay the only one, because the cluster's reaction to it is being checked. */
  #isChecking = false;
  #isChangingMembers = false;
  #hasBeenDisturbed = false;

  constructor(run: Run) {
    const machines = createMachines(run);
    this.#run = run;
    this.#spare = machines.pop() as Machine;
    this.members = machines;
    this.#machines = machines;
  }

  get addresses(): string[] {
    return this.members.map(({ address }) => address);
  }

  async start(): Promise<void> {
    for (const machine of this.#machines) await machine.start();
  }

  /** Ends the run. A node with a lasting fault cannot stop gracefully. */
  async stop(): Promise<void> {
    for (const machine of this.#machines) if (!machine.isFaulty) await machine.stop();
  }

  /** Resolves when the fault has been repaired. A fault of the network also affects some of the applications. */
  async injectFault(applications: readonly string[]): Promise<void> {
    if (this.#isChecking) return;
    const run = this.#run;
    const { rng } = run;
    const leader = this.#machines.find(({ isLeader }) => isLeader);
    const machine = leader !== undefined && rng.chance(0.6) ? leader : rng.pick(this.#machines);
    const peers = this.#machines.filter(other => other !== machine).map(({ options }) => options.id);
    const others = [...peers, ...applications.filter(() => rng.chance(0.3))];
    const [fault, durationMs] = [rng.pick(NODE_FAULTS), rng.pick(FAULT_DURATIONS_MS)];
    const check = rng.chance(0.7) ? this.#checkOf(fault, machine) : undefined;
    this.#hasBeenDisturbed = true;
    this.#isChecking = check !== undefined;
    await machine.suffer(fault, check ?? (() => run.sleep(durationMs)), others);
    if (check !== undefined) this.#isChecking = false;
  }

  /** What must hold while a link is impaired, if nothing else is wrong. */
  #checkOf(fault: NodeFault, machine: Machine): (() => Promise<void>) | undefined {
    if (this.#isChangingMembers || this.#machines.some(({ isFaulty }) => isFaulty)) return undefined;
    const { options, term } = machine;
    if (fault === 'dropped packets') return () => this.checkLargeWrite();
    // With priorities, a leader also hands over on purpose.
    if (this.#run.priorities !== undefined) return undefined;
    if (fault !== 'slow link' || this.#hasBeenDisturbed || !machine.isLeader) return undefined;
    return async () => {
      const error = await this.#write(machine, SLOW_WRITE_BYTES, SLOW_WRITE_TIMEOUT_MS);
      this.#run.check('writes continue on slow links', error === undefined, `${error?.message}`);
      this.#run.check('a leader with slow links stays the leader', machine.term === term, options.id);
    };
  }

  /** A large write cannot cross the impaired links, so the client tries one node after another. */
  async checkLargeWrite(): Promise<void> {
    const run = this.#run;
    const members = run.rng.shuffled(this.members);
    let error: Error | undefined;
    for (const machine of [...members, ...members, ...members]) {
      error = await this.#write(machine, 2 * MAX_PACKET_BYTES, LARGE_WRITE_TIMEOUT_MS);
      if (error === undefined) return;
      await run.sleep(RETRY_INTERVAL_MS);
    }
    run.check('writes continue while one node loses large packets', false, `${error?.message}`);
  }

  /** Returns the error if the write fails. */
  async #write({ address }: Machine, bytes: number, timeout: number): Promise<Error | undefined> {
    const client = this.#run.connect([address], { timeout });
    try {
      await client.set('/probe', 'x'.repeat(bytes));
      this.#run.count('write under a fault', address);
      return undefined;
    } catch (error) {
      if (!(error instanceof ClientError)) throw error;
      return error;
    } finally {
      await client.close();
    }
  }

  /** After a delay, adds the spare machine as a learner, and makes it a voter in place of a member. */
  async replaceMember(administrator: Client, delayMs: number): Promise<void> {
    const run = this.#run;
    const spare = this.#spare;
    await run.sleep(delayMs);
    while (this.#isChecking) await run.sleep(RETRY_INTERVAL_MS);
    const members = [spare, ...run.rng.shuffled(this.members).slice(1)];
    this.#isChangingMembers = true;
    this.#hasBeenDisturbed = true;
    run.isHealthy = false;
    await spare.start();
    this.#machines = [...this.#machines, spare];
    await this.#announce(administrator, spare);
    await this.#setVoters(administrator, members);
    this.#isChangingMembers = false;
    run.count('membership change', spare.options.id);
  }

  /** Adds two voters. */
  async grow(administrator: Client): Promise<void> {
    const { etcd: _, ...options } = this.#spare.options;
    const added = ['n5', 'n6'].map(
      id => new Machine(this.#run, { ...options, id, listen: this.#newAddress() }),
    );
    this.#machines = [...this.#machines, ...added];
    for (const machine of added) {
      await machine.start();
      await this.#announce(administrator, machine);
    }
    await this.#setVoters(administrator, [...this.members, ...added]);
  }

  /** Adds a member that stays a learner. */
  async addLearner(administrator: Client): Promise<Machine> {
    const addresses = { listen: this.#newAddress(), etcd: this.#newAddress() };
    const learner = new Machine(this.#run, { ...this.#spare.options, id: 'learner', ...addresses });
    this.#machines = [...this.#machines, learner];
    await learner.start();
    await this.#announce(administrator, learner);
    return learner;
  }

  async removeLearner(administrator: Client, learner: Machine): Promise<void> {
    await this.insist(administrator, 'remove-node', { node: learner.options.id });
    await learner.stop();
    this.#machines = this.#machines.filter(machine => machine !== learner);
  }

  /** Replaces the IP address of each member with a host name. */
  async useHostNames(administrator: Client): Promise<void> {
    for (const machine of this.members) {
      const { id, listen } = machine.options;
      machine.hostName = `${id}.test`;
      this.#run.simulation.network.names.set(machine.hostName, [listen.host]);
      await this.#announce(administrator, machine);
    }
  }

  /** Restarts a member on another port, and tells the cluster, as `--join` does. */
  async move(administrator: Client, machine: Machine): Promise<void> {
    await machine.stop();
    machine.options = { ...machine.options, listen: this.#newAddress() };
    await machine.start();
    await this.#announce(administrator, machine);
    this.#run.count('move', machine.options.id);
  }

  #newAddress(): Address {
    return { host: '127.0.0.1', port: this.#run.simulation.network.freePort() };
  }

  /** Adds a learner, or changes the address of a member. */
  #announce(administrator: Client, { options: { id }, address }: Machine): Promise<void> {
    return this.insist(administrator, 'add-learner', { node: { id, address } });
  }

  async #setVoters(administrator: Client, members: readonly Machine[]): Promise<void> {
    await this.insist(administrator, 'change-membership', {
      members: members.map(({ options }) => options.id),
    });
    this.members = members;
  }

  /** Repeats an operator's request until it succeeds, or an error shows that an earlier attempt has. */
  async insist(
    administrator: Client,
    op: string,
    fields: Record<string, unknown>,
    isDone?: (error: ClientError) => boolean,
  ): Promise<void> {
    const run = this.#run;
    const deadline = run.now + MEMBERSHIP_TIMEOUT_MS;
    while (run.violation === undefined) {
      try {
        await administrator.request(op, fields, { timeout: 3_000 });
        return;
      } catch (error) {
        if (!(error instanceof ClientError)) throw error;
        if (isDone?.(error)) return;
        run.trace(`${op} fails: ${error.message}`);
        run.check("an operator's request completes", run.now < deadline, `${op}: ${error.message}`);
        await run.sleep(RETRY_INTERVAL_MS);
      }
    }
  }
}
