/* How the instances of a service are stored. */
import { localError } from '../errors.ts';
import type { Entry } from '../results.ts';

export const SERVICES_PREFIX = '/services/';

export interface Instance {
  /** The name of the instance, unique within the service and without `/`. */
  readonly id: string;
  /** Where clients reach it, in any form that they understand. */
  readonly address: string;
  /** Arbitrary metadata for clients; must be JSON-serialisable. */
  readonly meta?: unknown;
}

export function servicePrefix(service: string): string {
  if (service !== '') return `${SERVICES_PREFIX}${service}/`;
  throw localError('BAD_REQUEST', 'a service needs a name', { op: 'set' });
}

export function instanceKey(service: string, id: string): string {
  if (id !== '' && !id.includes('/')) return `${servicePrefix(service)}${id}`;
  throw localError('BAD_REQUEST', 'the id of an instance must not be empty or contain a /', { op: 'set' });
}

/** Parses an entry as an instance. Empty if it is missing, is in a subdirectory, has no lease, or has a malformed value. */
export function instanceOf(directory: string, entry: Entry | undefined): Instance[] {
  if (entry?.lease === undefined) return [];
  const id = entry.key.slice(directory.length);
  const instance = id.includes('/') ? undefined : parseInstance(id, entry.value);
  return instance === undefined ? [] : [instance];
}

/** Reads an instance from its value; undefined when the value has another format. */
export function parseInstance(id: string, value: string | null | undefined): Instance | undefined {
  try {
    const { address, meta } = JSON.parse(value ?? '') as Partial<Instance>;
    return typeof address === 'string' ? { id, address, ...(meta !== undefined && { meta }) } : undefined;
  } catch {
    return undefined;
  }
}
