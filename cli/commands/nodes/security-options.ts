import { Security } from '../../../server/net/security.ts';
import type { TlsOptions } from '../../../server/net/tls.ts';
import { type Address, formatAddress, isLoopback } from '../../../src/wire/address.ts';
import { rejectRequest } from '../../../src/wire/errors.ts';
import type { Flags, FlagValues, Invocation } from '../../program/command-spec.ts';

/** Authentication of nodes, and encryption of connections. */
export const SECURITY_FLAGS = {
  'tls-cert': {
    type: 'string',
    value: 'FILE',
    about: 'certificate of this node, which enables TLS on all connections (see raftline certs)',
  },
  'tls-key': { type: 'string', value: 'FILE', about: 'private key of the certificate' },
  'tls-ca': { type: 'string', value: 'FILE', about: 'CA certificate of the cluster' },
  'tls-client-auth': {
    type: 'boolean',
    about: 'require a client certificate (mTLS), which identifies the user',
  },
  'tls-optional': {
    type: 'boolean',
    about: 'also accept plaintext connections, for a rolling migration to TLS',
  },
  'secret-file': {
    type: 'string',
    value: 'FILE',
    about: 'a shared secret with which nodes authenticate each other; ignored once TLS is mandatory',
  },
  insecure: { type: 'boolean', about: 'let other machines connect without a certificate or secret' },
} satisfies Flags;

export function rejectOption(message: string): never {
  rejectRequest('BAD_REQUEST', message);
}

export interface FlagOrigins {
  /** For each flag that is not from the command line: its environment variable, or its file and line. */
  readonly origins?: ReadonlyMap<string, string>;
}

interface ListenConfig {
  readonly id: string;
  readonly listen: Address;
  readonly hasPeers: boolean;
}

/**
 * Loads the certificates and the secret. Throws BAD_REQUEST if they are unusable, if an option would have no effect, or
 * if the node is exposed to other machines without peer authentication.
 */
export function readSecurity(
  { flags, origins }: Invocation<typeof SECURITY_FLAGS> & FlagOrigins,
  { id, listen, hasPeers }: ListenConfig,
): Security {
  const isInsecure = flags.insecure === true;
  const tls = readTls(flags, origins);
  const secretFile = flags['secret-file'];
  if (secretFile !== undefined && !hasPeers)
    rejectOption('--secret-file has no effect at this stage, which runs a single node: remove it');
  if (isInsecure && tls?.clientAuth) rejectOption('--insecure and --tls-client-auth are mutually exclusive');
  const isEncrypted = tls !== undefined && !tls.isOptional;
  if (!isLoopback(listen.host) && !isEncrypted && secretFile === undefined && !isInsecure)
    rejectUnprotectedListener(formatAddress(listen), hasPeers);
  return new Security(id, {
    ...(tls && { tls }),
    ...(secretFile !== undefined && !isEncrypted && { secretFile }),
    isInsecure,
  });
}

function readTls(
  flags: FlagValues<typeof SECURITY_FLAGS>,
  origins: FlagOrigins['origins'],
): TlsOptions | undefined {
  const names = ['tls-cert', 'tls-key', 'tls-ca'] as const;
  const [cert, key, ca] = names.map(name => flags[name]);
  const dependentFlags = (['tls-client-auth', 'tls-optional'] as const).filter(name => flags[name]);
  if (cert === undefined && key === undefined && ca === undefined && dependentFlags.length === 0)
    return undefined;
  if (cert === undefined || key === undefined || ca === undefined) {
    const missing = names.filter(name => flags[name] === undefined).map(name => `--${name}`);
    // A shell that is set up for a client has RAFTLINE_TLS_CA.
    const settings = [...names, ...dependentFlags].flatMap(name => (flags[name] && origins?.get(name)) || []);
    const hint = settings.length > 0 ? `; for a node without TLS, unset ${settings.join(' and ')}` : '';
    rejectOption(
      `${missing.join(' and ')} missing: TLS requires all three options; raftline certs creates the files${hint}`,
    );
  }
  return {
    cert,
    key,
    ca,
    clientAuth: flags['tls-client-auth'] === true,
    isOptional: flags['tls-optional'] === true,
  };
}

function rejectUnprotectedListener(address: string, hasPeers: boolean): never {
  const risk = hasPeers
    ? 'and anyone there could impersonate a node'
    : 'and anyone there could read and change everything';
  const hint = hasPeers
    ? 'make certificates with raftline certs, or give all nodes the same --secret-file'
    : 'make a certificate with raftline certs';
  const message = `other machines can reach ${address}, ${risk}`;
  rejectOption(`${message}: ${hint}; or start it with --insecure, if you trust everyone who can reach it`);
}

/** Describes the risk of `--insecure` at this address, as a phrase to log after the node's name. */
export function insecureWarning(address: string, hasPeers: boolean, { tls }: Security): string {
  const subject = `anyone who can reach ${address} can`;
  const exposure = 'read and change everything while access control is off';
  return `is insecure: ${subject} ${hasPeers && (tls === undefined || tls.isOptional) ? 'impersonate a node, and ' : ''}${exposure}`;
}
