import { hasCode } from '../../../client/errors.ts';
import type { StatusReply } from '../../../client/results.ts';
import { escapeInvisible } from '../../../src/wire/text.ts';
import { SINGLE_NODE_FINDING } from '../../health/cluster-health.ts';
import type { Health } from '../../health/health.ts';
import { surveyCluster } from '../../health/health-report.ts';
import { sleep } from '../../program/clock.ts';
import { type CommandContext, clientCommand, sendRequest } from '../../program/command-context.ts';
import { reportError } from '../../program/error-report.ts';
import { alignColumns } from '../../program/layout.ts';
import { closedPipeSignal, colourise, print } from '../../program/output.ts';

const WATCH_INTERVAL_MS = 1_000;
const NUMERIC_COLUMNS: ReadonlySet<number> = new Set([3, 4, 5, 6, 8]);

export const status = clientCommand({
  name: 'status',
  about: 'shows the health of the cluster and of each member',
  usage: 'status [--watch]',
  details: `Asks one node for the member list, and then queries each member. Exits with 0 if the cluster is
available, with 1 if it is not, and with 3 if the first node does not respond. The cluster is available if its
leader reaches a majority of the voters, and writes commit.

With --json, status prints only the first node's reply, and exits with 0 if there is one.`,
  examples: ['raftline status --address 10.0.0.1:7001'],
  flags: { watch: { type: 'boolean', about: 'refresh every second, until Ctrl-C' } },
  perform: ({ flags }, context) => (flags.watch ? watchStatus(context) : printStatus(context, '')),
});

async function printStatus(context: CommandContext, prefix: string): Promise<number> {
  let seedStatus: StatusReply;
  try {
    seedStatus = await sendRequest(context, 'status', {});
  } catch (error) {
    if (!hasCode(error, 'CLUSTER_MISMATCH')) throw error;
    // Report a cluster mismatch as a cluster fault, not as a usage error.
    reportError(error, 'status');
    return 1;
  }
  if (context.isJson) return 0;
  if (seedStatus.node === undefined || !Array.isArray(seedStatus.members))
    return printBriefStatus(seedStatus, prefix);
  const report = await surveyCluster(context.client, seedStatus, context.signal);
  const memoryLines = process.stdout.isTTY ? formatMemory(seedStatus) : '';
  await print(prefix + formatStatus(report) + memoryLines);
  return report.state === 'unavailable' ? 1 : 0;
}

/** The small server of stage 0, or a learner's own, reports too little for a table of members. */
async function printBriefStatus(
  { rev, keys, stage, role, term }: Partial<StatusReply>,
  prefix: string,
): Promise<number> {
  const facts = Object.entries({ stage, role, term, revision: rev, keys })
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => `${name}: ${value}`);
  const isSingle = role === 'single';
  const finding = isSingle
    ? SINGLE_NODE_FINDING
    : 'This node does not list its members, so the health of its cluster is unknown.';
  await print(prefix + [...facts.map(escapeInvisible), '', finding].join('\n'));
  return isSingle ? 0 : 1;
}

async function watchStatus(context: CommandContext): Promise<number> {
  const stopController = new AbortController();
  const requestStop = () => stopController.abort();
  if (!context.isPrompt) process.once('SIGINT', requestStop);
  const signal = AbortSignal.any([
    stopController.signal,
    closedPipeSignal(),
    ...(context.signal ? [context.signal] : []),
  ]);
  const clearScreen = process.stdout.isTTY ? '\u001b[H\u001b[2J' : '';
  let exitCode = 0;
  while (!signal.aborted) {
    try {
      exitCode = await printStatus({ ...context, signal }, clearScreen);
    } catch (error) {
      if (signal.aborted) break;
      if (clearScreen !== '' && !context.isJson) process.stdout.write(clearScreen);
      exitCode = reportError(error, 'status');
      if (exitCode === 2) break;
    }
    await sleep(WATCH_INTERVAL_MS, signal);
  }
  process.off('SIGINT', requestStop);
  return signal.aborted ? 0 : exitCode;
}

export function formatStatus({ state, heading, columns, rows, findings }: Health): string {
  const table = alignColumns([columns, ...rows.map(({ cells }) => cells)], NUMERIC_COLUMNS);
  const [head = '', ...members] = table.map(escapeInvisible);
  return [
    escapeInvisible(heading),
    '',
    colourise('heading', head),
    ...members.map((line, index) => (rows[index]?.isReachable ? line : colourise('bad', line))),
    '',
    ...findings.map(escapeInvisible).map(line => (state === 'unavailable' ? colourise('bad', line) : line)),
  ].join('\n');
}

/** Lists each kind of data that uses a megabyte or more of the node's memory, largest first. */
export function formatMemory({ node, memory = {} }: Pick<StatusReply, 'node' | 'memory'>): string {
  const accounts = Object.entries(memory)
    .filter(([, bytes]) => bytes >= 1_000_000)
    .sort(([, a], [, b]) => b - a)
    .map(([account, bytes]) => `${account} ${Math.round(bytes / 1_000_000)} MB`);
  return accounts.length === 0 ? '' : `\n\n${escapeInvisible(`Memory of ${node}: ${accounts.join(', ')}`)}`;
}
