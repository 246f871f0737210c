import { rejectRequest } from './errors.ts';
import { excerpt, truncateText } from './text.ts';

/** The address of a node. `host` has no brackets. `port` is 0 only when the system should choose one. */
export interface Address {
  readonly host: string;
  readonly port: number;
}

export interface NodeAddress {
  readonly id: string;
  readonly address: string;
}

/**
 * Parses `host:port` or `[::1]:port`, ignoring a leading `tcp://` or `http://` and a trailing slash. Throws
 * BAD_REQUEST with a corrected example, which uses `defaultPort`.
 */
export function parseAddress(text: string, defaultPort = 7_001): Address {
  const hostPort = text
    .trim()
    .replace(/^(?:tcp|http):\/\//i, '')
    .replace(/\/$/, '');
  const match = /^(?:\[([0-9A-Fa-f:.]+(?:%[\w.-]+)?)\]|([^\s:/[\]]+)):(\d{1,5})$/.exec(hostPort);
  const port = Number(match?.[3]);
  if (match === null || port > 65_535 || !hostPort.isWellFormed()) {
    const reason = port > 65_535 ? `port ${port} exceeds 65535` : addressHint(hostPort, defaultPort);
    rejectRequest('BAD_REQUEST', `${excerpt(text)} is not an address: ${reason}`);
  }
  return { host: match[1] ?? match[2] ?? '', port };
}

function addressHint(hostPort: string, defaultPort: number): string {
  if (/^[0-9A-Fa-f:]*::[0-9A-Fa-f:.]*$/.test(hostPort))
    return `write IPv6 in brackets, as [::1]:${defaultPort}`;
  if (/^:?\d{1,5}$/.test(hostPort))
    return `it has no host; write it as 127.0.0.1:${hostPort.replace(':', '')}`;
  if (/^[^\s:/]+$/.test(hostPort))
    return `it has no port; write it as ${truncateText(hostPort)}:${defaultPort}`;
  return 'write host:port or [::1]:port';
}

/** The canonical text of an address: `host:port`, IPv6 in brackets. */
export function formatAddress({ host, port }: Address): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

/** Whether a host is certainly a loopback address. Names other than `localhost` are not resolved. */
export function isLoopback(host: string): boolean {
  return /^(?:localhost|127(?:\.\d{1,3}){3}|::1|::ffff:127(?:\.\d{1,3}){3})$/i.test(host);
}

/** Whether a node that listens on this host does so on all addresses of its machine. */
export function isWildcardHost(host: string): boolean {
  return host === '0.0.0.0' || host === '::';
}

/** Whether a string is a valid node id. `.` and `..` are excluded because files are named after nodes. */
export function isNodeId(text: string): boolean {
  return /^[A-Za-z0-9._-]{1,64}$/.test(text) && text !== '.' && text !== '..';
}

/** The rule for node ids, worded to follow the word "use" in an error message. */
export const NODE_ID_RULE = '1 to 64 of A-Z a-z 0-9 . _ -, but neither . nor .. alone';

/** Reads `n1=127.0.0.1:7001,n2=…`. Throws BAD_REQUEST that names the item that is wrong. */
export function parseNodes(text: string): NodeAddress[] {
  // Accept spaces too: PowerShell turns commas into spaces when it calls a script installed by npm.
  const items = text.trim().split(/\s*,\s*|\s+(?=[\w.-]+=)/);
  const nodes = items.map(item => {
    const separatorIndex = item.indexOf('=');
    if (separatorIndex === -1) rejectRequest('BAD_REQUEST', `${excerpt(item)} is not id=host:port`);
    const id = item.slice(0, separatorIndex).trim();
    if (!isNodeId(id)) rejectRequest('BAD_REQUEST', `${excerpt(id)} is not a node id: use ${NODE_ID_RULE}`);
    return { id, address: formatAddress(parseAddress(item.slice(separatorIndex + 1))) };
  });
  checkNodes(nodes);
  return nodes;
}

/** Rejects a list of nodes in which an id or an address appears twice, or an address that cannot be dialled. */
export function checkNodes(nodes: readonly NodeAddress[]): void {
  for (const { id, address } of nodes) {
    if (address.endsWith(':0'))
      rejectRequest('BAD_REQUEST', `${id} has port 0; other nodes need to know its port`);
  }
  for (const field of ['id', 'address'] as const) {
    const seen = new Set<string>();
    for (const node of nodes) {
      if (seen.has(node[field])) rejectRequest('BAD_REQUEST', `${node[field]} is listed twice`);
      seen.add(node[field]);
    }
  }
}
