import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { type NodeAddress, parseNodes } from '../../../src/wire/address.ts';
import { quoteForShell } from '../../../src/wire/shell.ts';
import { withFileErrors } from '../../files/atomic-file.ts';
import { readInput } from '../../program/arguments.ts';
import { defineCommand, type Flags, type Invocation, UsageError } from '../../program/command-spec.ts';
import { PROGRAM_NAME } from '../../program/npm.ts';
import { exitOnOutputError, print, quoteIfNeeded } from '../../program/output.ts';

const DAY_MS = 86_400_000;
const DEFAULT_VALIDITY_DAYS = 365;

const CERTS_FLAGS = {
  nodes: {
    type: 'string',
    value: 'n1=…,n2=…',
    about: 'nodes that need a certificate, with their addresses',
  },
  user: {
    type: 'string',
    value: 'NAME',
    about: 'a user that needs a certificate (default on the first run: admin)',
  },
  days: {
    type: 'integer',
    value: 'N',
    about: `the validity period in days (default: ${DEFAULT_VALIDITY_DAYS})`,
    min: 1,
  },
} satisfies Flags;

export const certs = defineCommand({
  name: 'certs',
  about: 'creates and renews the TLS certificates of a cluster',
  usage: 'certs DIR [--nodes n1=…,n2=…] [--user NAME] [--days N]',
  details: `The first run creates a certificate authority, and a certificate for each node and for one user.
Keep ca.key secret, because it can sign certificates for any node or user.

Run certs again with the same DIR to add a node or a user, or without options to renew all certificates.`,
  examples: [
    'raftline certs ./certs --nodes n1=10.0.0.1:7001,n2=10.0.0.2:7001',
    'raftline certs ./certs --user app',
  ],
  flags: CERTS_FLAGS,
  arity: [1, 1],
  async run(invocation) {
    exitOnOutputError();
    const [directory = ''] = invocation.args;
    const { nodes, user, days } = parseOptions(invocation);
    return withFileErrors('certs', directory, async () => {
      const isNewAuthority = !existsSync(join(directory, 'ca.crt'));
      const newNodes = nodes.filter(({ id }) => !existsSync(join(directory, `${id}.crt`)));
      // Loaded here, because it imports large packages that no other command needs.
      const { makeCertificates } = await import('./certificates.ts');
      const createdNames = await makeCertificates(directory, { nodes, ...(user && { users: [user] }), days });
      const expiryDate = new Date(Date.now() + days * DAY_MS).toISOString().slice(0, 10);
      await print(
        `${quoteIfNeeded(resolve(directory))}: certificates for ${createdNames.join(', ')}, valid until ${expiryDate}`,
      );
      if (isNewAuthority) await print(bootstrapInstructions(directory, nodes, createdNames.at(-1) ?? ''));
      else if (newNodes.length > 0) await print(joinInstructions(directory, newNodes));
      return 0;
    });
  },
});

function parseOptions({ flags }: Invocation<typeof CERTS_FLAGS>) {
  const { nodes, user, days = DEFAULT_VALIDITY_DAYS } = flags;
  if (user !== undefined && !/^[A-Za-z0-9][\w.@-]{0,63}$/.test(user))
    throw new UsageError(`certs: --user ${quoteIfNeeded(user)}: use up to 64 letters, digits and . _ @ -`);
  const parsedNodes = nodes === undefined ? [] : readInput('certs: --nodes: ', nodes, parseNodes);
  return { nodes: parsedNodes, user, days };
}

/** The flags with which a node or a client uses its certificate. */
function tlsFlags(directory: string, name: string): string {
  const path = (file: string) => quoteForShell(join(directory, file));
  return `--tls-cert ${path(`${name}.crt`)} --tls-key ${path(`${name}.key`)} --tls-ca ${path('ca.crt')}`;
}

/** The commands that start the nodes of a new cluster. */
function bootstrapInstructions(directory: string, nodes: readonly NodeAddress[], user: string): string {
  const list = nodes.map(({ id, address }) => `${id}=${address}`).join(',');
  const commands = nodes.map(
    ({ id, address }) =>
      `  ${PROGRAM_NAME} serve --id ${id} --listen ${quoteForShell(address)} --data ./${id} ${tlsFlags(directory, id)} --nodes ${quoteForShell(list)}`,
  );
  return `
Give each node its own .crt and .key, and ca.crt. Keep ca.key where nobody else can read it${process.platform === 'win32' ? ', such as your user folder' : ''}. Start the nodes:

${commands.join('\n')}

Then check the cluster:

  ${PROGRAM_NAME} status --address ${quoteForShell(`raftlines://${nodes[0]?.address}`)} ${tlsFlags(directory, user)}`;
}

/** The commands that start nodes which join an existing cluster. */
function joinInstructions(directory: string, nodes: readonly NodeAddress[]): string {
  const commands = nodes.map(
    ({ id, address }) =>
      `  ${PROGRAM_NAME} serve --id ${id} --listen ${quoteForShell(address)} --data ./${id} ${tlsFlags(directory, id)} --join MEMBER`,
  );
  return `\nStart the new nodes. Replace MEMBER with the address of any member:\n\n${commands.join('\n')}`;
}
