import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Message } from '../../src/raft/messages.ts';
import { PACKAGE } from '../../src/wire/version.ts';
import { messageOf } from '../checks/violation.ts';
import type { CoreCluster, MakeCore } from '../core/core-cluster.ts';
import { Scenario, shorterBatchesOf } from '../core/scenario.ts';
import { IDS, keyOf } from './equality.ts';
import { STAGE_DIRECTORIES } from './open-core.ts';
import { ReplayError } from './search.ts';
import type { Step } from './steps.ts';

/** A failing history, for people and for `Scenario`. */
export interface Counterexample {
  /** What its last step throws. */
  readonly error: unknown;
  /** One line for each step. */
  readonly lines: readonly string[];
  readonly script: string;
}

/** Writes a failing history as a scenario, and plays that scenario to see what each step changes. */
export function toCounterexample(make: MakeCore, history: readonly Step[]): Counterexample {
  const scenario = new Scenario(make);
  const script: string[] = [];
  const run = (command: string) => {
    script.push(command);
    scenario.run(command);
  };
  run(`cluster ${IDS.join(' ')}`);
  const cluster = scenario.cluster as CoreCluster;
  const descriptions = history.map(
    (step, index) => `${String(index + 1).padStart(2)}. ${describeStep(step)}`,
  );
  const width = Math.max(...descriptions.map(({ length }) => length));
  const lines: string[] = [];
  for (const [index, step] of history.entries()) {
    const commands = commandsFor(scenario, step);
    const before = describeNode(cluster, step.node);
    let error: unknown;
    script.push(`# ${describeStep(step)}.`);
    try {
      for (const command of commands) run(command);
    } catch (thrown) {
      error = thrown;
    }
    const changes = describeNode(cluster, step.node).filter(fact => !before.includes(fact));
    lines.push(`${descriptions[index]?.padEnd(width)}  ${changes.join(', ')}`.trimEnd());
    if (error !== undefined) {
      const title = `# The last history that the search found to fail (${messageOf(error).split('\n')[0]})`;
      return { error, lines, script: `${[title, ...script].join('\n')}\n` };
    }
    for (const peer of IDS)
      if (areAllLost(cluster, step.node, peer, history.slice(index + 1))) run(`drop ${step.node} ${peer}`);
  }
  throw new ReplayError();
}

function commandsFor(scenario: Scenario, step: Step): string[] {
  if ('command' in step) return [step.command];
  return step.messages.map(message => {
    const index = scenario.sentOn(step.from, step.node).findLastIndex(sent => canArriveAs(sent, message));
    if (index === -1) throw new ReplayError();
    const entries = message.type === 'append' ? ` ${message.entries.length}` : '';
    return `arrive ${step.from} ${step.node} ${index + 1}${entries}`;
  });
}

function canArriveAs(sent: Message, message: Message): boolean {
  return [sent, ...shorterBatchesOf(sent)].some(form => keyOf(form) === keyOf(message));
}

/** Whether a link has messages, and none of them will arrive. The page would show them as waiting. */
function areAllLost(cluster: CoreCluster, from: string, to: string, future: readonly Step[]): boolean {
  const waiting = cluster.queue(from, to);
  const arriving = future.flatMap(step =>
    'from' in step && step.from === from && step.node === to ? step.messages : [],
  );
  return waiting.length > 0 && !arriving.some(message => waiting.some(sent => canArriveAs(sent, message)));
}

function describeStep(step: Step): string {
  if ('description' in step) return `${step.node} ${step.description}`;
  const message = step.messages[0] as Message;
  return `${step.node} gets ${step.from}'s ${describeMessage(message)} (term ${message.term})`;
}

function describeMessage(message: Message): string {
  switch (message.type) {
    case 'request-vote':
      return message.pre ? 'PreVote request' : 'RequestVote';
    case 'vote':
      return `${message.granted ? '' : 'denial of a '}${message.pre ? 'pre-vote' : 'vote'}`;
    case 'append':
      return `AppendEntries [${message.entries.map(({ term }) => term)}] after index ${message.prevIndex}`;
    case 'appended':
      return `acknowledgement of index ${message.match}`;
    case 'append-refused':
      return `rejection at index ${message.prevIndex}`;
    case 'install':
      return `snapshot up to index ${message.lastIndex}`;
    default:
      return message.type;
  }
}

function describeNode(cluster: CoreCluster, id: string): string[] {
  if (!cluster.isRunning(id)) return ['cannot start'];
  const { role, term, votedFor, log, commitIndex, configuration } = cluster.core(id).state;
  const { voters, old } = configuration;
  return [
    `${role} in term ${term}`,
    `vote ${votedFor ?? 'none'}`,
    `log [${cluster.terms(id)}]${log.base.index > 0 ? ` after index ${log.base.index}` : ''}`,
    `commit ${commitIndex}`,
    `voters ${old === undefined ? voters : `${old} and ${voters}`}`,
  ];
}

/** Saves a counterexample among the scenarios of its stage, where the tests and the page find it. Returns a report. */
export function saveCounterexample(stage: number, { error, lines, script }: Counterexample): string[] {
  const name = `counterexample-${stage}`;
  const file = `test/${STAGE_DIRECTORIES[stage]}/scenarios/${name}.txt`;
  const path = join(PACKAGE.directory, file);
  // Writing the same text again would make `npm test -- --watch` start over for ever.
  if (!existsSync(path) || readFileSync(path, 'utf8') !== script) writeFileSync(path, script);
  return [
    'A shortest history that fails. All other messages are lost, and [1,2] are the terms of entries.',
    ...lines,
    `Violated: ${messageOf(error)}`,
    `Saved as ${file}, which npm test ${stage}/scenarios replays.`,
    `See it while a lab or npm run site -- --serve runs: http://127.0.0.1:7080/#${name}`,
  ];
}
