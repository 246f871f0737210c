import { ClientError, connect } from '../../../client/client.ts';
import type { ConnectedClient } from '../../../client/results.ts';
import { escapeInvisible } from '../../../src/wire/text.ts';
import { type CommandContext, clientCommand, pagesOf } from '../../program/command-context.ts';
import { type Invocation, UsageError } from '../../program/command-spec.ts';
import { printError, printTable } from '../../program/output.ts';
import { formatLocalTime } from '../../program/times.ts';

const MEMBER_TIMEOUT_MS = 1_500;

type ClientRow = ConnectedClient & { readonly node: string };

export const clients = clientCommand({
  name: 'clients',
  about: 'lists the connected clients, busiest first',
  usage: 'clients [NODE]',
  details: `Without a NODE, every member is asked. The column REQUESTS is the rate per second over the last 5
to 10 seconds. Exits with 3 if a member does not respond.`,
  examples: ['raftline clients n2'],
  arity: [0, 1],
  async perform(invocation, context) {
    const [nodeId] = invocation.args;
    const { node, address, members } = await context.client.status();
    const allMembers = members.some(({ id }) => id === node) ? members : [{ id: node, address }, ...members];
    const selected = nodeId === undefined ? allMembers : allMembers.filter(({ id }) => id === nodeId);
    if (selected.length === 0) {
      const ids = allMembers.map(({ id }) => id).join(', ');
      throw new UsageError(
        `clients: unknown member ${JSON.stringify(escapeInvisible(nodeId ?? ''))}: the members are ${ids}`,
      );
    }
    const rows: ClientRow[] = [];
    let unreachableCount = 0;
    for (const member of selected) {
      try {
        // Reuse the current connection: the node's advertised address may be unreachable from here.
        const clientsPromise =
          member.id === node ? fetchClients(context) : fetchClientsAt(member.address, invocation, context);
        for (const client of await clientsPromise) rows.push(client);
      } catch (error) {
        if (!(error instanceof ClientError) || error.code === 'DENIED') throw error;
        unreachableCount += 1;
        printError(`clients: ${member.id}: ${error.message}`);
      }
    }
    rows.sort((a, b) => b.rate - a.rate);
    if (!invocation.flags.json) await printTable(HEADING, rows.map(toRow));
    return unreachableCount === 0 ? 0 : 3;
  },
});

async function fetchClientsAt(address: string, { flags }: Invocation, context: CommandContext) {
  await using client = connect(address, {
    failFast: true,
    timeout: flags.timeout ?? MEMBER_TIMEOUT_MS,
  });
  return await fetchClients({ ...context, client });
}

async function fetchClients(context: CommandContext) {
  const connected: ClientRow[] = [];
  for await (const { node, clients } of pagesOf(context, 'clients', 'from', {}))
    connected.push(...clients.map(client => ({ ...client, node })));
  return connected;
}

const HEADING = ['NODE', 'ADDRESS', 'USER', 'SINCE', 'REQUESTS', 'WATCHES'];

function toRow({ node, address, user, since, rate, watches }: ClientRow): string[] {
  const cells = [node, address, user ?? '-', formatLocalTime(since), `${rate}/s`, String(watches)];
  return cells.map(escapeInvisible);
}
