import { DEFAULT_ADDRESS } from '../../cli/program/command-spec.ts';
import { isClone } from './clone.ts';
import type { Cluster } from './cluster.ts';
import { formatTable } from './commands.ts';
import { DEFAULT_FIRST_PORT } from './lab-settings.ts';

export interface BannerFacts {
  readonly isProduction: boolean;
  /** The port that was asked for. */
  readonly firstPort: number;
  /** The node for `nc` and `telnet`, which follow no redirect. It must accept writes. */
  readonly contact: string;
  readonly isInteractive: boolean;
  /** The line that says where the data is. */
  readonly dataLine: string;
  readonly pageUrl: string;
  readonly consoleUrl: string | undefined;
  /** The environment variables for TLS, if it is on. */
  readonly certificate: Readonly<Record<string, string>> | undefined;
}

/** The first line that a lab prints. */
export function formatTitle({ stage, nodes }: Cluster, server: string): string {
  const size = `${nodes.length} ${nodes.length === 1 ? 'node' : 'nodes'}`;
  return `raftline lab, stage ${stage.number} (${stage.title}), ${size} of ${server}`;
}

/** What a lab prints below its title. Scripts wait for the last line, so its wording in a pipe is fixed. */
export function formatBanner(
  { stage, nodes, addresses }: Cluster,
  {
    isProduction,
    firstPort,
    contact,
    isInteractive,
    dataLine,
    pageUrl,
    consoleUrl,
    certificate,
  }: BannerFacts,
): string {
  const rows = nodes.map(node => [node.id, node.address, String(node.pid)]);
  const etcd = nodes.flatMap(({ etcdAddress = [] }) => etcdAddress).join(',');
  const ports = `the ${firstPort === DEFAULT_FIRST_PORT ? 'default ' : ''}ports from ${firstPort}`;
  return [
    ...(isProduction ? [] : [`to run the production node at this stage: npx raftline lab ${stage.number}`]),
    ...(addresses.includes(`127.0.0.1:${firstPort}`)
      ? []
      : [`${ports} are in use, so the nodes use other ports`]),
    '',
    formatTable(['node', 'address', 'pid'], rows),
    '',
    dataLine,
    `see it, and break it, in a browser: ${pageUrl}`,
    `a guided tour of this stage: ${pageUrl}#tour-${stage.number}`,
    ...(consoleUrl === undefined ? [] : [`browse and edit its keys in the console: ${consoleUrl}`]),
    ...(etcd === '' ? [] : [`for etcdctl and all other clients of etcd: ${etcd}`]),
    // Elsewhere, npx would ask the registry for raftline.
    `from another terminal${isInteractive && isClone() ? ', in the clone' : ''}:`,
    ...connectionExamples({ addresses, contact, certificate }).map(line => `  ${line}`),
    ...(certificate === undefined
      ? [`or type such JSON lines yourself, and leave with Ctrl-] and quit: telnet ${hostAndPortOf(contact)}`]
      : []),
    `here: help lists the commands, ${isInteractive ? 'and quit stops the cluster' : 'quit ends it all'}`,
    '',
  ].join('\n');
}

function hostAndPortOf(address: string): string {
  return address.replace(':', ' ');
}

const EXAMPLE_REQUESTS = [
  '{"op":"set","key":"/app/db","value":"pg"}',
  '{"op":"get","key":"/app/db"}',
] as const;

/**
 * Example commands for connecting from another terminal. They have no comments, which an interactive zsh would take for
 * arguments. Windows has no `nc`, and cmd and PowerShell set variables differently, so its example uses flags instead.
 */
export function connectionExamples(
  {
    addresses,
    contact,
    certificate = {},
  }: Pick<Cluster, 'addresses'> & Pick<BannerFacts, 'contact' | 'certificate'>,
  platform: NodeJS.Platform = process.platform,
): readonly string[] {
  const addressEnv = addresses.includes(DEFAULT_ADDRESS) ? {} : { RAFTLINE_ADDRESS: addresses.join(',') };
  const settings = Object.entries({ ...addressEnv, ...certificate });
  if (platform === 'win32') {
    const flagOf = (name: string) => name.replace('RAFTLINE_', '').replaceAll('_', '-').toLowerCase();
    const flags = settings.map(([name, value]) => ` --${flagOf(name)} "${value}"`);
    return [`npx raftline repl${flags.join('')}`, ...EXAMPLE_REQUESTS];
  }
  const text = EXAMPLE_REQUESTS.map(line => `${line}\\n`).join('');
  const tlsFlags = '-cert $RAFTLINE_TLS_CERT -key $RAFTLINE_TLS_KEY';
  const request =
    Object.keys(certificate).length === 0
      ? `printf '${text}' | nc -w 1 ${hostAndPortOf(contact)}`
      : `printf '${text}quit\\n' | openssl s_client -quiet -connect ${contact} ${tlsFlags} 2>/dev/null`;
  return [...settings.map(([name, value]) => `export ${name}=${value}`), request, 'npx raftline get /app/db'];
}
