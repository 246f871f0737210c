import { ClientError, connect } from '../../../client/client.ts';
import { hasCode } from '../../../client/errors.ts';
import { formatAddress } from '../../../src/wire/address.ts';
import type { Status } from '../../../src/wire/status.ts';
import { VERSION } from '../../../src/wire/version.ts';
import {
  type CommandContext,
  commandGroup,
  printConfirmation,
  sendRequest,
  targetsOf,
} from '../../program/command-context.ts';
import type { Invocation } from '../../program/command-spec.ts';
import { print, printError } from '../../program/output.ts';

export const holdLevel = commandGroup(
  {
    name: 'hold-level',
    about: 'holds the feature level, so that an upgrade can be rolled back',
    usage: 'hold-level on | hold-level off',
    details: `Turn the hold on after you have upgraded the first node. While it is on, any node can be
downgraded. Turning it off finalises the upgrade, and cannot be undone. For a single node, set
RAFTLINE_HOLD_LEVEL=yes instead. docs/guides/upgrades.md has the steps.`,
    examples: ['raftline hold-level on'],
    arity: [1, 1],
  },
  {
    on: (invocation, context) => setLevelHold(true, invocation, context),
    off: (invocation, context) => setLevelHold(false, invocation, context),
  },
);

async function setLevelHold(isOn: boolean, invocation: Invocation, context: CommandContext): Promise<number> {
  const { level } = await sendToUpgradedNode(isOn, invocation, context);
  const message = isOn
    ? `is held at ${level}: raftline hold-level off releases it`
    : `is ${level}, and nobody holds it`;
  await printConfirmation(invocation, `the level of the cluster ${message}`);
  return 0;
}

/**
 * Sends the request, and tries the other nodes if it is rejected. A node that has not been upgraded rejects it, because
 * the cluster is already at the highest level that this node knows.
 */
async function sendToUpgradedNode(
  isOn: boolean,
  invocation: Invocation,
  context: CommandContext,
): Promise<{ level: number }> {
  try {
    const reply = await sendRequest({ ...context, isJson: false }, 'hold-level', { on: isOn }).catch(
      async (error: unknown) => {
        if (!hasCode(error, 'BAD_REQUEST')) throw error;
        return (await sendToOtherNodes(isOn, invocation, context)) ?? Promise.reject(error);
      },
    );
    if (context.isJson) await print(JSON.stringify(reply));
    return reply;
  } catch (error) {
    if (context.isJson && error instanceof ClientError && error.line !== undefined) await print(error.line);
    throw error;
  }
}

/** Resolves with the reply of the first node that accepts the request, or with undefined if none does. */
async function sendToOtherNodes(
  isOn: boolean,
  invocation: Invocation,
  context: CommandContext,
): Promise<{ level: number } | undefined> {
  const { timeout } = invocation.flags;
  const options = { failFast: true, session: false, ...(timeout !== undefined && { timeout }) };
  const status = await context.client.status();
  const unreachable: string[] = [];
  for (const address of otherAddresses(status, invocation, context)) {
    await using client = connect(address, options);
    try {
      return await sendRequest({ ...context, client, isJson: false }, 'hold-level', { on: isOn });
    } catch (error) {
      if (error instanceof ClientError && error.line === undefined) unreachable.push(address);
      else if (!hasCode(error, 'BAD_REQUEST')) throw error;
    }
  }
  if (unreachable.length > 0)
    printError(
      `hold-level: warning: ${unreachable.join(', ')} did not reply. If an upgraded node is there, run this command on its machine`,
    );
  // The error of an older node advises a restore, which would lose writes needlessly. This warning corrects it.
  else if (isOn && status.version !== VERSION)
    printError(
      'hold-level: warning: no member supports a higher feature level. If no node is upgraded yet, upgrade one first. A rollback to a version that a member still runs needs no restore',
    );
  return undefined;
}

/** The configured addresses come first, since those of the members may only be reachable inside their own network. */
function otherAddresses(
  { node, members }: Status,
  invocation: Invocation,
  { client }: CommandContext,
): Set<string> {
  const { addresses, isGrpc } = targetsOf(invocation);
  const others = new Set([
    ...(isGrpc ? [] : addresses.map(formatAddress)),
    ...members.filter(({ id }) => id !== node).map(({ address }) => address),
  ]);
  others.delete(client.address);
  return others;
}
