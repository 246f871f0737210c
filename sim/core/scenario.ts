import { getOwn } from '../../src/collections/get-own.ts';
import type { Configuration } from '../../src/raft/configuration.ts';
import type { Message } from '../../src/raft/messages.ts';
import { CoreCluster, type MakeCore } from './core-cluster.ts';
import { type DurableState, diskWith } from './model-disk.ts';

interface NodeSummary {
  readonly role: string;
  readonly term: number;
  readonly leader: string | null;
  readonly log: string;
  readonly commit: number;
  /** The voters and learners, if they differ from the initial configuration. */
  readonly members: string;
}

type Arguments = readonly string[];

/** Commands whose only output is the state changes that they cause. */
const SILENT_COMMANDS: Readonly<Record<string, (cluster: CoreCluster, ...args: string[]) => unknown>> = {
  tick: (cluster, id, count = '1') =>
    id === 'all' ? cluster.tickAll(Number(count)) : cluster.tick(id, Number(count)),
  elect(cluster, candidate, _with, ...voters) {
    for (const voter of voters) cluster.tick(voter, cluster.timing.electionTicks);
    cluster.timeOut(candidate);
    cluster.deliverAll();
  },
  compact: (cluster, id, keep = '0') => cluster.compact(id, Number(keep)),
  read: (cluster, id, number) => cluster.read(id, Number(number)),
  transfer: (cluster, id, to) => cluster.transfer(id, to),
  round: cluster => cluster.deliverRound(),
  duplicate: (cluster, from, to) => cluster.duplicate(from, to),
  reverse: (cluster, from, to) => cluster.reverse(from, to),
  cut: (cluster, a, b) => cluster.cut(a, b),
  'cut-one-way': (cluster, from, to) => cluster.cutOneWay(from, to),
  isolate: (cluster, id) => cluster.isolate(id),
  partition: (cluster, ...groups) => cluster.partition(...groups.map(group => group.split(','))),
  heal: cluster => cluster.heal(),
  'hold-disk': (cluster, id) => cluster.holdDisk(id),
  sync: (cluster, id, batches?: string) =>
    cluster.sync(id, batches === undefined ? undefined : Number(batches)),
  'release-disk': (cluster, id) => cluster.releaseDisk(id),
  restart: (cluster, id) => cluster.restart(id),
  reboot: (cluster, id) => cluster.reboot(id),
  reconnect: (cluster, id, peer) => cluster.linkUp(id, peer),
};

/**
 * Runs a scenario script, which has one command per line. Lines that start with `#` are comments. The trace echoes each
 * command, followed by the state changes that it caused. A command that the state does not allow is refused, so a history
 * that a bug made possible still runs once the bug is fixed.
 *
 *   cluster n1 n2 n3 [+ n4 n5]        starts nodes, those after the + without a cluster; `disk` lines before it set their disks
 *   disk n1 log 1x3,4x2 term 4 vote n1 commit 2 size 64
 *   tick NODE|all [COUNT]             lets time pass, for one node or for all
 *   time-out NODE                     lets time pass for one node, until it asks for votes
 *   elect NODE [with NODES…]          lets the election timeout of all these nodes pass; the first is elected
 *   compact NODE [KEEP]               makes a snapshot of all applied entries; KEEP of them stay in the log
 *   propose NODE COMMANDS… · read NODE NUMBER · transfer NODE TO
 *   learn NODE NODES… · vote NODE VOTERS… · force NODE VOTERS… (old voters that are not named leave the cluster)
 *   deliver [FROM TO [COUNT]]         delivers all messages and their replies, or the messages of one link
 *   round                             delivers all messages that are in flight now, but not their answers
 *   arrive FROM TO NUMBER [ENTRIES]   delivers the link's NUMBERth message, even again; or only its first ENTRIES
 *   drop FROM TO · duplicate FROM TO · reverse FROM TO
 *   keep FROM TO · replay FROM TO     copies the messages of a link, and delivers the copies later
 *   cut A B · cut-one-way FROM TO · isolate NODE · partition A,B C,D,E · heal
 *   hold-disk NODE · sync NODE [BATCHES] · release-disk NODE · crash NODE · restart NODE
 *   reboot NODE · reconnect NODE PEER a crash and restart that no peer notices; a node notices a new connection
 *   state · travelling · count TYPES… (messages of these types since the last count)
 */
export class Scenario {
  readonly #make: MakeCore;
  readonly #disks: Record<string, DurableState> = {};
  #startedCluster: CoreCluster | undefined;
  readonly #savedMessages = new Map<string, readonly Message[]>();
  readonly #sentMessages = new Map<string, Message[]>();
  readonly #counts = new Map<string, number>();
  #summaries = new Map<string, NodeSummary>();
  #appliedCounts = new Map<string, number>();
  #grantedCounts = new Map<string, number>();

  constructor(make: MakeCore) {
    this.#make = make;
  }

  /** Runs one line, and returns its part of the trace. */
  run(line: string): string[] {
    const [command = '', ...args] = line.trim().split(/\s+/);
    if (command === '' || command.startsWith('#')) return [];
    const output = this.#runCommand(command, args);
    if (command === 'disk') return [];
    return [`> ${line.trim()}`, ...[...output, ...this.#describeChanges()].map(text => `  ${text}`)];
  }

  /** Undefined until the `cluster` command has run. */
  get cluster(): CoreCluster | undefined {
    return this.#startedCluster;
  }

  /** All messages that were ever sent on a link. */
  sentOn(from: string, to: string): readonly Message[] {
    return this.#sentMessages.get(`${from} ${to}`) ?? [];
  }

  /** One line for each node. */
  describeNodes(): string[] {
    const { cluster } = this;
    return (
      cluster?.ids.map(id =>
        cluster.isRunning(id) ? formatState(id, this.#summarize(id)) : `${id} is down`,
      ) ?? []
    );
  }

  get #cluster(): CoreCluster {
    if (this.#startedCluster === undefined)
      throw new Error('the first command of a scenario must be cluster');
    return this.#startedCluster;
  }

  #runCommand(command: string, args: Arguments): readonly string[] {
    if (command === 'cluster') return this.#start(args);
    const [a = '', b = '', c] = args;
    if (command === 'disk') {
      this.#disks[a] = parseDisk(args.slice(1));
      return [];
    }
    const cluster = this.#cluster;
    const format = (label: string, messages: readonly Message[]) =>
      messages.map(message => `${label}: ${this.#formatMessage(a, b, message)}`);
    switch (command) {
      case 'time-out':
        if (!cluster.canTimeOut(a)) return ['refused: cannot campaign'];
        cluster.timeOut(a);
        return [];
      case 'propose':
        if (!cluster.leaders.includes(a)) return ['refused: not-leading'];
        cluster.propose(a, ...args.slice(1));
        return [];
      case 'arrive': {
        const sent = this.sentOn(a, b)[Number(c) - 1];
        if (sent === undefined) return ['refused: no such message'];
        const message = shorterBatchesOf(sent)[Number(args[3]) - 1] ?? sent;
        cluster.dropMessage(a, b, sent);
        if (cluster.isRunning(b)) cluster.step(a, b, message);
        return [this.#formatMessage(a, b, message)];
      }
      case 'learn':
      case 'vote':
      case 'force':
        return this.#changeMembership(command, a, args.slice(1));
      case 'deliver':
        return this.#deliver(a, b, c === undefined ? undefined : Number(c));
      case 'drop':
        return format('lost', cluster.drop(a, b));
      case 'keep':
        this.#savedMessages.set(`${a} ${b}`, cluster.queue(a, b));
        return format('kept', cluster.queue(a, b));
      case 'replay': {
        const kept = this.#savedMessages.get(`${a} ${b}`) ?? [];
        for (const message of kept) cluster.step(a, b, message);
        return format('again', kept);
      }
      case 'crash':
        cluster.crash(a);
        for (const byNode of [this.#summaries, this.#appliedCounts, this.#grantedCounts]) byNode.delete(a);
        return [];
      case 'state':
        return this.describeNodes();
      case 'travelling':
        return cluster.ids.flatMap(from =>
          cluster.ids.flatMap(to =>
            cluster.queue(from, to).map(message => this.#formatMessage(from, to, message)),
          ),
        );
      case 'count': {
        const counts = args.map(type => `${this.#counts.get(type) ?? 0} ${type}`).join(', ');
        this.#counts.clear();
        return [counts];
      }
    }
    const run = getOwn(SILENT_COMMANDS, command);
    if (run === undefined) throw new Error(`unknown scenario command ${command}`);
    run(cluster, ...args);
    return [];
  }

  #start(args: readonly string[]): readonly string[] {
    const nodes = args.filter(word => word !== '+');
    const members = args.slice(0, args.includes('+') ? args.indexOf('+') : undefined);
    this.#startedCluster = new CoreCluster({ nodes, members, make: this.#make, disks: this.#disks });
    this.#startedCluster.onSent = (from, { to, message }) => {
      this.#counts.set(message.type, (this.#counts.get(message.type) ?? 0) + 1);
      const sent = this.#sentMessages.get(`${from} ${to}`) ?? [];
      sent.push(message);
      this.#sentMessages.set(`${from} ${to}`, sent);
    };
    return [];
  }

  #changeMembership(kind: string, leader: string, ids: Arguments): readonly string[] {
    const core = this.#cluster.core(leader);
    const { changeBlocker } = core.membership ?? {};
    if (changeBlocker !== undefined) return [`refused: ${changeBlocker}`];
    const { nodes, voters } = core.state.configuration;
    const members = Object.keys(nodes);
    if (kind === 'learn') this.#cluster.changeMembership(leader, voters, [...members, ...ids]);
    else {
      const remaining = members.filter(id => ids.includes(id) || !voters.includes(id));
      this.#cluster.changeMembership(leader, ids, [...remaining, ...ids], kind === 'force');
    }
    const { laggingVoters } = core.membership ?? {};
    return laggingVoters === undefined || laggingVoters.length === 0
      ? []
      : [`waits for ${laggingVoters.join(', ')}`];
  }

  #deliver(from: string, to: string, count: number | undefined): readonly string[] {
    if (from === '') {
      this.#cluster.deliverAll();
      return [];
    }
    const messages = this.#cluster.queue(from, to).slice(0, count);
    this.#cluster.deliver(from, to, count ?? messages.length);
    return messages.map(message => this.#formatMessage(from, to, message));
  }

  #formatMessage(from: string, to: string, { type, ...fields }: Message): string {
    const parts = Object.entries(fields).map(([name, value]) =>
      name === 'entries' ? `entries ${formatLog(value) || 'none'}` : `${name} ${value}`,
    );
    return `${from} -> ${to}: ${type} ${parts.join(', ')}`;
  }

  #describeChanges(): string[] {
    return this.#cluster.ids.flatMap(id =>
      this.#cluster.isRunning(id) ? this.#describeNodeChanges(id) : [],
    );
  }

  #describeNodeChanges(id: string): string[] {
    const before = this.#summaries.get(id);
    const current = this.#summarize(id);
    this.#summaries.set(id, current);
    if (before === undefined) return [[formatState(id, current), ...this.#describeProgress(id)].join(', ')];
    const changes: string[] = [];
    const { role, term, leader } = current;
    if (role !== before.role || term !== before.term) changes.push(`${role} in term ${term}`);
    if (leader !== before.leader && leader !== id)
      changes.push(leader === null ? 'knows no leader' : `follows ${leader}`);
    if (current.log !== before.log) changes.push(`log ${current.log || 'empty'}`);
    if (current.members !== before.members) changes.push(current.members);
    if (current.commit !== before.commit) changes.push(`commit ${current.commit}`);
    changes.push(...this.#describeProgress(id));
    return changes.length > 0 ? [`${id}: ${changes.join(', ')}`] : [];
  }

  #describeProgress(id: string): string[] {
    const applied = this.#cluster.applied(id);
    const granted = this.#cluster.grantedReads(id);
    const commands = applied
      .slice(this.#appliedCounts.get(id) ?? 0)
      .filter(command => typeof command === 'string');
    const changes = commands.length > 0 ? [`applies ${abbreviateCommands(commands)}`] : [];
    for (const { number, index } of granted.slice(this.#grantedCounts.get(id) ?? 0))
      changes.push(`may answer read ${number} at ${index}`);
    this.#appliedCounts.set(id, applied.length);
    this.#grantedCounts.set(id, granted.length);
    return changes;
  }

  #summarize(id: string): NodeSummary {
    const { role, term, leader, commitIndex: commit, log, configuration } = this.#cluster.core(id).state;
    const entries = formatLog(this.#cluster.entries(id));
    const { index } = log.base;
    return {
      role,
      term,
      leader,
      log: index === 0 ? entries : `${entries || 'empty'} behind ${index}`,
      commit,
      members: formatMembers(configuration),
    };
  }
}

/** What a leader would have sent in place of an AppendEntries if only one, two, … of its entries had fit in a batch. */
export function shorterBatchesOf(message: Message): Message[] {
  if (message.type !== 'append') return [];
  return message.entries
    .slice(1)
    .map((_, index) => ({ ...message, entries: message.entries.slice(0, index + 1) }));
}

function formatState(id: string, { role, term, log, commit }: NodeSummary): string {
  return `${id}: ${role} in term ${term}, log ${log || 'empty'}, commit ${commit}`;
}

function formatMembers({ nodes, voters, old }: Configuration): string {
  const learners = Object.keys(nodes).filter(id => !voters.includes(id) && old?.includes(id) !== true);
  const voterList = old === undefined ? voters.join(',') : `${old.join(',')} and ${voters.join(',')}`;
  return learners.length === 0
    ? `voters ${voterList}`
    : `voters ${voterList}, learners ${learners.join(',')}`;
}

/** A log as the terms of its entries: `1x3,4x2` for three of term 1 and two of term 4. */
function formatLog(entries: readonly { readonly term: number }[]): string {
  const runs: { term: number; count: number }[] = [];
  for (const { term } of entries) {
    const last = runs.at(-1);
    if (last?.term === term) last.count += 1;
    else runs.push({ term, count: 1 });
  }
  return runs.map(({ term, count }) => (count === 1 ? `${term}` : `${term}x${count}`)).join(',');
}

function abbreviateCommands(commands: readonly unknown[]): string {
  if (commands.length <= 4) return commands.join(' ');
  return `${commands[0]} … ${commands.at(-1)}, ${commands.length} in all`;
}

function parseDisk(args: Arguments): DurableState {
  const value = (name: string) => {
    const position = args.indexOf(name);
    return position === -1 ? undefined : args[position + 1];
  };
  const terms = (value('log') ?? '').split(',').flatMap(run => {
    const [term = '', count = '1'] = run.split('x');
    return term === '' ? [] : Array.from({ length: Number(count) }, () => Number(term));
  });
  return diskWith(terms, {
    term: Number(value('term') ?? terms.at(-1) ?? 0),
    vote: value('vote') ?? null,
    commit: Number(value('commit') ?? 0),
    size: Number(value('size') ?? 64),
  });
}
