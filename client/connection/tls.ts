import { isIP, type Socket } from 'node:net';
import type { ConnectionOptions, PeerCertificate } from 'node:tls';
import { isDeepStrictEqual } from 'node:util';
import { certificateNodeIds, nodeDnsName } from '../../src/files/certificate-names.ts';
import {
  type NamedFile,
  parseCertificates,
  parseKeyPair,
  secureContext,
  toPem,
} from '../../src/files/pem.ts';
import { readSmallFile } from '../../src/files/small-file.ts';
import { describeSystemError } from '../../src/files/system-errors.ts';
import type { Platform } from '../../src/ports/platform.ts';
import { Resolver } from '../../src/ports/resolver.ts';
import { rejectRequest } from '../../src/wire/errors.ts';
import type { TlsOptions } from '../options.ts';
import type { DialledAddress } from './link.ts';
import { currentPlatform } from './platform.ts';

/** What it takes to open a connection with TLS. */
export interface DialTls {
  /** The options for a connection. Files are read again each time, since certificates are renewed while a client runs. */
  optionsFor(address: DialledAddress): ConnectionOptions;
}

/** The TLS settings of a client. */
export interface ClientTls extends DialTls {
  /** Whether the files of `RAFTLINE_TLS_*` now hold a usable certificate other than that of these options. */
  hasOtherCertificate(options: ConnectionOptions): boolean;
}

/** The environment variables that name the files. */
const ENV_VARIABLES = { ca: 'RAFTLINE_TLS_CA', cert: 'RAFTLINE_TLS_CERT', key: 'RAFTLINE_TLS_KEY' } as const;

/** The names of the options of `connect`, for error messages. */
const OPTION_NAMES = { ca: 'tls.ca', cert: 'tls.cert', key: 'tls.key' } as const;

const PEM_PARTS = ['ca', 'cert', 'key'] as const;
/** Certificates and a key as `node:tls` takes them. */
type Certificates = Pick<ConnectionOptions, (typeof PEM_PARTS)[number]>;
type PemFiles = { -readonly [Part in keyof TlsOptions]?: NamedFile };

/** Whether addresses without a scheme also use TLS. */
let isTlsDefault = false;

/**
 * Enables TLS for addresses without a scheme, such as those that nodes report. This is not an environment variable,
 * because child processes may talk to other clusters.
 */
export function useTlsEverywhere(isOn: boolean): void {
  isTlsDefault = isOn;
}

/**
 * The TLS settings of a client, with the given certificates or with those from the environment variables. Undefined
 * if neither certificates nor the addresses (`isRequested`) ask for TLS.
 */
export function resolveTls(
  tlsOptions: TlsOptions | false | undefined,
  isRequested: boolean,
): ClientTls | undefined {
  const { env } = process;
  if (tlsOptions === false) {
    if (!isRequested) return undefined;
    return rejectRequest(
      'BAD_REQUEST',
      'the address begins with raftlines:// or grpcs://, but the option "tls" is false',
    );
  }
  if (
    !isRequested &&
    !isTlsDefault &&
    tlsOptions === undefined &&
    !env[ENV_VARIABLES.ca] &&
    !env[ENV_VARIABLES.cert]
  )
    return undefined;
  const read = tlsOptions === undefined ? envLoader(env) : () => loadFromOptions(tlsOptions);
  let lastLoaded = read();
  // Validate now, so that `connect` throws. Later, the error would occur in the background, with no caller to catch it.
  const [field, name] =
    tlsOptions === undefined ? [ENV_VARIABLES.cert, env[ENV_VARIABLES.cert]] : [OPTION_NAMES.cert];
  withFieldInError(field, () => secureContext(lastLoaded, name || field));
  const reload = () => {
    try {
      lastLoaded = read();
    } catch {
      // The file may be in the middle of being replaced, so keep the previous contents.
    }
  };
  const certFile = tlsOptions === undefined ? env[ENV_VARIABLES.cert] : undefined;
  return {
    hasOtherCertificate: ({ cert }) => {
      // A program that sets the variable to another file does so for another client.
      if (!certFile || env[ENV_VARIABLES.cert] !== certFile) return false;
      reload();
      return lastLoaded.cert !== cert;
    },
    optionsFor: address => {
      reload();
      const name = address.name ?? address.host;
      return {
        ...lastLoaded,
        minVersion: 'TLSv1.2',
        servername: isIP(name) === 0 ? name : nodeDnsName('any'),
        checkServerIdentity: (_, certificate) =>
          checkNodeIdentity(certificate, name, lastLoaded.ca !== undefined),
      };
    },
  };
}

/** Parses the files only if they have changed: that takes a millisecond, and each refused request reads them. */
function envLoader(env: NodeJS.ProcessEnv): () => Certificates {
  let last: { readonly files: PemFiles; readonly certificates: Certificates } | undefined;
  return () => {
    const files = readEnvFiles(env);
    if (last === undefined || !isDeepStrictEqual(files, last.files))
      last = { files, certificates: validatePemFiles(files, ENV_VARIABLES) };
    return last.certificates;
  };
}

function readEnvFiles(env: NodeJS.ProcessEnv): PemFiles {
  const files: PemFiles = {};
  for (const part of PEM_PARTS) {
    const path = env[ENV_VARIABLES[part]];
    if (path)
      files[part] = { name: path, content: withFieldInError(ENV_VARIABLES[part], () => readFile(path)) };
  }
  return files;
}

/** Loads the application's TLS options. Extra `node:tls` options, which only JavaScript can pass, are preserved. */
function loadFromOptions(tlsOptions: TlsOptions): Certificates {
  const files: PemFiles = {};
  for (const part of PEM_PARTS) {
    const content = tlsOptions[part];
    if (!content) continue;
    if (Array.isArray(content) || 'passphrase' in tlsOptions) return tlsOptions as Certificates;
    files[part] = { name: OPTION_NAMES[part], content: Buffer.from(content as Buffer) };
  }
  return { ...(tlsOptions as Certificates), ...validatePemFiles(files, OPTION_NAMES) };
}

/** Validates the certificates and key, and normalises them for OpenSSL. An error names the invalid one. */
function validatePemFiles(
  { ca, cert, key }: PemFiles,
  fields: Readonly<Record<keyof TlsOptions, string>>,
): Certificates {
  const authorities = ca && withFieldInError(fields.ca, () => parseCertificates(ca));
  const certificates = cert && withFieldInError(fields.cert, () => parseCertificates(cert));
  const pair = cert && key && withFieldInError(fields.key, () => parseKeyPair(cert, key));
  return {
    ...(authorities && { ca: toPem(authorities) }),
    ...(certificates && { cert: toPem(certificates) }),
    ...(pair && { cert: pair.cert, key: pair.key }),
  };
}

/** Adds the name of the setting to any error that is thrown. */
function withFieldInError<T>(field: string, read: () => T): T {
  try {
    return read();
  } catch (error) {
    return rejectRequest('BAD_REQUEST', (error as Error).message, { field });
  }
}

function readFile(path: string): Buffer {
  try {
    return readSmallFile(path);
  } catch (error) {
    return rejectRequest('BAD_REQUEST', describeSystemError(error as Error, path));
  }
}

/**
 * Returns an error if a certificate does not belong to the expected node. The cluster's own CA issues certificates with
 * node names only to nodes, so their address is not checked. With any other CA, the certificate must name the host.
 */
function checkNodeIdentity(
  certificate: PeerCertificate,
  host: string,
  hasClusterCa: boolean,
): Error | undefined {
  if (hasClusterCa && certificateNodeIds(certificate).length > 0) return undefined;
  return process.getBuiltinModule('node:tls').checkServerIdentity(host, certificate);
}

/** TCP keep-alive keeps firewalls from dropping an idle connection, and detects a dead one. */
const KEEPALIVE_DELAY_MS = 30_000;

/** Opens a connection, with TLS if `tls` is given. `onOpen` is called when the connection can be used. */
export function openSocket(
  address: DialledAddress,
  tls: DialTls | undefined,
  onOpen: () => void,
  platform: Platform = currentPlatform(),
): Socket {
  const { host, port } = address;
  const { lookup } = Resolver.of(platform);
  if (tls === undefined) {
    const keepAlive = { keepAlive: true, keepAliveInitialDelay: KEEPALIVE_DELAY_MS };
    return platform.network.connect({ host, port, lookup, noDelay: true, ...keepAlive }, onOpen);
  }
  const options = { ...tls.optionsFor(address), host, port, lookup };
  const socket = process.getBuiltinModule('node:tls').connect(options, onOpen);
  // Enable keep-alive only once connected: before that, Windows ignores or rejects the delay (see uv__tcp_set_socket).
  socket.once('connect', () => socket.setKeepAlive(true, KEEPALIVE_DELAY_MS));
  return socket.setNoDelay(true);
}
