/* A minority of the nodes breaks for good, perhaps together with the DNS. The others must serve every application. */

import type { Address } from '../../../src/wire/address.ts';
import { ALLOWANCES } from '../../checks/allowances.ts';
import { AVAILABILITY, MAX_GAP_MS } from '../../checks/availability.ts';
import { timeLimitMs } from '../../checks/time-limit.ts';
import { startBalancer } from '../../system/balancer.ts';
import type { LookupFault } from '../../system/network.ts';
import type { Cluster } from '../cluster.ts';
import type { Machine, NodeFault } from '../machine.ts';
import { FAULT_DURATIONS_MS, type Run } from '../run.ts';
import { Probe } from './probe.ts';

const LASTING_FAULTS: readonly NodeFault[] = [
  'node kill',
  'power loss',
  'node pause',
  'partition',
  'hung disk',
];
/** With the defaults of resolv.conf, a silent name server costs 5 s, and is asked twice. */
const FIRST_SERVER_SILENT: LookupFault = { delayMs: 5_000, fails: false };
const ALL_SERVERS_SILENT: LookupFault = { delayMs: 10_000, fails: true };
/** How many connections in a row the balancer may give to a silent node. */
export const MAX_UNLUCKY_CONNECTIONS = 3;
const WARM_UP_MS = 1_000;
const CHECK_INTERVAL_MS = 250;
const NEW_APPLICATION = 'new';
const BALANCER = 'balancer';

/** What a scenario decides in place of the seed. */
export interface OutageScript {
  readonly fault?: NodeFault;
  readonly lookups?: 'slow lookups' | 'dead names' | 'no name server';
  /** What happens to a node of the majority. */
  readonly survivor?: 'reconnects' | 'is left alone';
  readonly unluckyConnections?: number;
}

export class Outage {
  readonly #run: Run;
  readonly #cluster: Cluster;
  readonly #healthy: readonly Machine[];
  readonly #broken: readonly Machine[];
  readonly #fault: NodeFault;
  readonly #script: OutageScript;

  constructor(run: Run, cluster: Cluster, script: OutageScript = {}) {
    const { rng } = run;
    const members = rng.shuffled(cluster.members);
    this.#run = run;
    this.#cluster = cluster;
    this.#broken = members.slice(0, members.length >> 1);
    this.#healthy = members.slice(members.length >> 1);
    this.#fault = script.fault ?? rng.pick(LASTING_FAULTS);
    this.#script = script;
  }

  /** Returns the longest time for which an application was not served; undefined if it had to wait for slow lookups. */
  async play(): Promise<number | undefined> {
    const run = this.#run;
    const { rng } = run;
    const probes = this.#startProbes();
    await run.sleep(WARM_UP_MS);

    const { survivor } = this.#script;
    const hasNewProcesses = survivor === undefined && rng.chance(0.5);
    const lookupDelayMs = this.#breakLookups(hasNewProcesses);
    this.#breakMinority(probes);
    if (hasNewProcesses)
      await rng.pick(this.#healthy).suffer('node kill', () => run.sleep(rng.pick(FAULT_DURATIONS_MS)), []);
    else if (survivor === undefined ? rng.chance(0.5) : survivor === 'reconnects')
      await this.#resetConnections();
    if (hasNewProcesses) probes.push(new Probe(run, NEW_APPLICATION, this.#cluster.addresses));

    const allowanceMs = hasNewProcesses ? ALLOWANCES.slowLookups.lookupRounds * lookupDelayMs : 0;
    const gapMs = await this.#observe(probes, timeLimitMs(MAX_GAP_MS + allowanceMs));
    return allowanceMs === 0 ? gapMs : undefined;
  }

  #startProbes(): Probe[] {
    const run = this.#run;
    const balancer = startBalancer(run.simulation.createHost(BALANCER), this.#unluckyBackends());
    return [
      new Probe(run, 'all-addresses', this.#cluster.addresses),
      new Probe(run, 'one-address', [run.rng.pick(this.#healthy).address]),
      new Probe(run, 'balanced', [balancer]),
    ];
  }

  /** The application starts at a node that will break, and meets such nodes again when it reconnects. */
  #unluckyBackends(): () => Address {
    const { rng } = this.#run;
    // A node with a hung disk still admits clients. Only a health check keeps them away.
    const unlucky = this.#fault === 'hung disk' ? 0 : rng.between(0, MAX_UNLUCKY_CONNECTIONS);
    let unluckyLeft = 1 + (this.#script.unluckyConnections ?? unlucky);
    return () => {
      unluckyLeft -= 1;
      return rng.pick(unluckyLeft >= 0 ? this.#broken : this.#healthy).options.listen;
    };
  }

  /** Returns the delay of the slowest lookup. A new process knows no address, so it needs a DNS that answers. */
  #breakLookups(hasNewProcesses: boolean): number {
    const run = this.#run;
    const { members } = this.#cluster;
    if (members.every(({ hostName }) => hostName === undefined)) return 0;
    const outages = [
      ['slow lookups', members, FIRST_SERVER_SILENT],
      ['dead names', this.#broken, ALL_SERVERS_SILENT],
      ...(hasNewProcesses ? [] : [['no name server', members, ALL_SERVERS_SILENT] as const]),
    ] as const;
    const [event, machines, fault] =
      outages.find(([name]) => name === this.#script.lookups) ?? run.rng.pick(outages);
    run.count(event, 'the DNS');
    for (const { hostName = '' } of machines) run.simulation.network.lookupFaults.set(hostName, fault);
    // A single name that times out leaves a thread for the others.
    return machines.length === 1 ? 0 : fault.delayMs;
  }

  #breakMinority(probes: readonly Probe[]): void {
    const others = [
      ...this.#healthy.map(({ options }) => options.id),
      ...probes.map(({ name }) => name),
      NEW_APPLICATION,
      BALANCER,
    ];
    const forever = (): Promise<void> => new Promise(() => {});
    for (const machine of this.#broken) void machine.suffer(this.#fault, forever, others);
  }

  /** Makes the survivors reconnect, after their attempts to reach the minority have had time to pile up. */
  async #resetConnections(): Promise<void> {
    const run = this.#run;
    const { id } = run.rng.pick(this.#healthy).options;
    await run.sleep(run.rng.pick(FAULT_DURATIONS_MS));
    run.count('reset', id);
    for (const socket of run.simulation.network.socketsOf(id)) socket.reset();
  }

  async #observe(probes: readonly Probe[], maxGapMs: number): Promise<number> {
    const run = this.#run;
    run.trace('the majority is healthy');
    for (const probe of probes) probe.startMeasuring();
    while (run.violation === undefined && !probes.every(({ isSteady }) => isSteady)) {
      await run.sleep(CHECK_INTERVAL_MS);
      for (const { longestGapMs, description } of probes)
        run.check(AVAILABILITY, longestGapMs <= maxGapMs, description);
    }
    for (const probe of probes) probe.kill();
    return Math.max(...probes.map(({ longestGapMs }) => longestGapMs));
  }
}
