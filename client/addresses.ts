import { isIP } from 'node:net';
import { type Address, formatAddress, parseAddress } from '../src/wire/address.ts';
import { refuse } from '../src/wire/errors.ts';
import { backOff } from './back-off.ts';
import { GrpcLink } from './grpc-link.ts';
import { LineLink } from './line-link.ts';
import type { Dial, DialledAddress } from './link.ts';
import { type Login, loginFor, userIn, withoutUser } from './login.ts';
import type { TlsOptions } from './options.ts';
import { clearTimeout, setTimeout } from './timers.ts';
import { type ClientTls, tlsFor } from './tls.ts';

/** The protocol at the beginning of an address. With an `s` at the end, the client uses TLS. */
const SCHEME = /^\s*(raftline|grpc)(s?):\/\//i;

/** Between addresses. PowerShell replaces each comma by a space before the scripts that npm installs get a list. */
export const SEPARATORS = /[\s,]+/;

/** Nodes, and whether the client speaks gRPC or lines to them. */
export interface Targets {
  readonly addresses: readonly Address[];
  readonly isGrpc: boolean;
  readonly dial: Dial;
  /** The user, if there is one. */
  readonly login: Login | undefined;
  readonly tls: ClientTls | undefined;
}

/** The user and the certificates of a client. Missing values are taken from the environment. */
export interface Credentials {
  readonly user?: string;
  readonly password?: string;
  readonly tls?: TlsOptions | false;
}

/**
 * Parses addresses. With `grpc://` the client speaks gRPC, otherwise lines. With `grpcs://` or `raftlines://` it uses
 * TLS. An address can name the user, as in `raftline://app@host:7001`. The options take precedence.
 */
export function parseTargets(given: string | readonly string[], credentials: Credentials = {}): Targets {
  // A program in JavaScript may pass a variable of the environment that is not set.
  if (given === undefined || given === null)
    refuse(
      'BAD_REQUEST',
      "connect needs the addresses of nodes, and got none: write connect('10.0.0.1:7001,10.0.0.2:7001'), or set the variable that has them. npx raftline serve --temporary starts a node at 127.0.0.1:7001",
    );
  const { user, password, tls: certificates } = credentials;
  const all = (typeof given === 'string' ? [given] : given)
    .flatMap(text => text.split(SEPARATORS))
    .filter(text => text !== '');
  const named = all.map(userIn).find(each => each !== undefined);
  const login = loginFor(user ?? named, password);
  const texts = all.map(withoutUser);
  const schemes = texts.map(text => SCHEME.exec(text)?.slice(1).join('').toLowerCase() ?? 'raftline');
  const isGrpc = schemes.some(scheme => scheme.startsWith('grpc'));
  const isEncrypted = schemes.some(scheme => scheme.endsWith('s'));
  if (isGrpc && !schemes.every(scheme => scheme.startsWith('grpc')))
    refuse('BAD_REQUEST', 'either all addresses begin with grpc://, or none: a client speaks one of the two');
  if (isEncrypted && !schemes.every(scheme => scheme.endsWith('s')))
    refuse(
      'BAD_REQUEST',
      'either all addresses begin with raftlines://, or none: a client speaks TLS or not',
    );
  const tls = tlsFor(certificates, isEncrypted);
  const addresses = parseAddresses(texts.map(text => text.replace(SCHEME, '')));
  const dial: Dial = isGrpc
    ? (address, owner) => new GrpcLink(address, owner, login, tls)
    : (address, owner) => new LineLink(address, owner, login, tls);
  return { addresses, isGrpc, dial, login, tls };
}

/** Rounds of the addresses after which the time limits for an answer no longer grow. */
const LONGEST_STRETCH = 3;

/** Reads addresses from a text with commas or spaces, or from a list of such texts. Duplicates are dropped. */
export function parseAddresses(given: string | readonly string[]): Address[] {
  const texts = (typeof given === 'string' ? [given] : given).flatMap(text => text.split(SEPARATORS));
  const addresses = new Map<string, Address>();
  for (const text of texts) {
    if (text === '') continue;
    const address = parseAddress(text);
    if (address.port === 0) refuse('BAD_REQUEST', `${text} has port 0, where nothing can be reached`);
    addresses.set(formatAddress(address), address);
  }
  if (addresses.size === 0) refuse('BAD_REQUEST', 'no address is given; one looks like 127.0.0.1:7001');
  return [...addresses.values()];
}

/** An address to dial, and the address that the user gave: its host may be a name with several addresses. */
interface Place {
  readonly address: DialledAddress;
  readonly name: string;
  readonly given: string;
}

function placeOf(address: Address, given = address): Place {
  // A certificate is checked against the name that the user gave.
  const dialled = address === given ? address : { ...address, name: given.host };
  return { address: dialled, name: formatAddress(address), given: formatAddress(given) };
}

/** How an address list finds and orders its addresses. */
export interface AddressListOptions {
  /** Looks up names; by default the system does. */
  readonly find?: Lookup | undefined;
  /** Uses the addresses in random order. */
  readonly shuffle?: boolean;
}

/** Decides which address to dial next, and when, and remembers why the others did not answer. */
export class AddressList {
  /** The names of the addresses, in the order in which the user wrote them. */
  readonly #written: readonly string[];
  /** The addresses in the order in which they are used. */
  readonly #given: readonly Address[];
  readonly #shuffle: boolean;
  readonly #find: Lookup | undefined;
  readonly #hasNames: boolean;
  /** The addresses of names may have changed since they were looked up. */
  #isStale: boolean;
  #places: readonly Place[];
  #at = 0;
  /** The leader that a node has named, if its address is not in the list. */
  #hint: Address | undefined;
  /** Failures in a row, since a node last answered. */
  #failures = 0;
  /** Connections in a row that were left because nothing came, since a node last answered. */
  #silences = 0;
  readonly #reasons = new Map<string, string>();

  constructor(addresses: readonly Address[], { find, shuffle = false }: AddressListOptions = {}) {
    this.#written = addresses.map(formatAddress);
    this.#given = shuffle ? shuffled(addresses) : addresses;
    this.#shuffle = shuffle;
    this.#find = find;
    this.#hasNames = addresses.some(({ host }) => isIP(host) === 0);
    this.#isStale = this.#hasNames;
    this.#places = this.#given.map(address => placeOf(address));
  }

  /** Looks up the names again if a new round of the addresses begins; otherwise returns undefined. */
  lookUp(): Promise<void> | undefined {
    if (!this.#isStale || this.#hint !== undefined) return undefined;
    this.#isStale = false;
    return this.#lookUp();
  }

  async #lookUp(): Promise<void> {
    const found = await Promise.all(this.#given.map(given => this.#placesOf(given)));
    const places = new Map(found.flat().map(place => [place.name, place]));
    // Known addresses keep their order, so that each has its turn. A name server may change the order each time.
    const known = this.#places.filter(({ name }) => places.has(name));
    for (const { name } of known) places.delete(name);
    const next = this.#places[this.#at]?.name;
    this.#places = [...known, ...places.values()];
    this.#at = Math.max(
      0,
      this.#places.findIndex(({ name }) => name === next),
    );
  }

  /**
   * If the lookup fails, the known addresses are kept. If there are none, the name itself is dialled, so that the error
   * says why.
   */
  async #placesOf(given: Address): Promise<readonly Place[]> {
    const found = await placesOf(given, this.#find);
    const ordered = this.#shuffle ? shuffledInFamilies(found) : found;
    if (ordered.length > 0) return ordered.map(address => placeOf(address, given));
    return this.#places.filter(place => place.given === formatAddress(given));
  }

  get next(): DialledAddress {
    const address = this.#hint ?? this.#places[this.#at]?.address;
    if (address === undefined) throw new Error('a list without addresses');
    return address;
  }

  get nextName(): string {
    return formatAddress(this.next);
  }

  /** True when there is only one address. */
  get isAlone(): boolean {
    return this.#places.length === 1;
  }

  /** The addresses that have none of these names. */
  except(names: readonly string[]): DialledAddress[] {
    const others = this.#places.filter(({ name }) => !names.includes(name));
    return others.map(({ address }) => address);
  }

  /** True once every address has failed, one after the other. */
  get isExhausted(): boolean {
    return this.#failures >= this.#places.length;
  }

  /** Milliseconds to wait before the next dial: 0 within a round of the addresses, and more after each round. */
  pause(): number {
    const rounds = Math.floor(this.#failures / this.#places.length);
    return rounds === 0 ? 0 : backOff(rounds);
  }

  /**
   * The time limit for a connection, as a multiple of the limit in the first round. It grows, since the nodes may be
   * far away.
   */
  get stretch(): number {
    return this.#stretched(this.#failures);
  }

  /**
   * How long a connection may be silent before another one is opened, as a multiple of the limit in the first round. It
   * grows, so that a node that hangs does not collect connections.
   */
  get patience(): number {
    return this.#stretched(this.#silences);
  }

  #stretched(attempts: number): number {
    return 2 ** Math.min(LONGEST_STRETCH, Math.floor(attempts / this.#places.length));
  }

  /** Turns to the next address. */
  advance(): void {
    if (this.#hint === undefined) this.#at = (this.#at + 1) % this.#places.length;
    if (this.#at === 0) this.#isStale = this.#hasNames;
    this.#hint = undefined;
  }

  /** Turns to the leader that a node named, in any of the spellings of an address. */
  prefer(text: string): void {
    let address: Address;
    try {
      address = parseAddress(text);
    } catch {
      this.advance();
      return;
    }
    const name = formatAddress(address);
    const at = this.#places.findIndex(place => place.name === name || place.given === name);
    if (at === -1) this.#hint = address;
    else this.#at = at;
  }

  failed(name: string, why: string): void {
    if (this.#hint === undefined) this.#failures += 1;
    this.#reasons.set(name, why);
    this.advance();
  }

  /**
   * Notes that a node does not answer a request. It may wait for a leader, so it is asked again when its turn comes.
   */
  silent(name: string, why: string): void {
    this.#failures = 0;
    this.#silences += 1;
    this.#reasons.set(name, why);
    this.advance();
  }

  answered(): void {
    this.#failures = 0;
    this.#silences = 0;
    this.#isStale = this.#hasNames;
    if (this.#reasons.size > 0) this.#reasons.clear();
  }

  /** Forgets the failures, so that the next request begins a round of its own. */
  resetFailures(): void {
    this.#failures = 0;
  }

  /** Every address and why it did not answer, on one line, in the order in which the user wrote them. */
  describe(): string {
    const places = this.#written.flatMap(written => this.#places.filter(place => place.given === written));
    const given = new Map(places.map(place => [place.name, place.given]));
    const names = new Set([...given.keys(), ...this.#reasons.keys()]);
    const described = [...names].map(name => {
      const whose = given.get(name) ?? name;
      const why = this.#reasons.get(name) ?? 'was not tried in time';
      return `${name}${whose === name ? '' : ` (${whose})`} ${why}`;
    });
    return described.join(', ');
  }
}

/** A copy in random order (Fisher and Yates). */
function shuffled<T>(items: readonly T[]): T[] {
  const mixed = [...items];
  for (let last = mixed.length - 1; last > 0; last -= 1) {
    const at = Math.floor(Math.random() * (last + 1));
    [mixed[last], mixed[at]] = [mixed[at] as T, mixed[last] as T];
  }
  return mixed;
}

/** The addresses of a name in random order, but first all of the IP family that the system prefers. */
function shuffledInFamilies(addresses: readonly Address[]): Address[] {
  const families = [...new Set(addresses.map(({ host }) => isIP(host)))];
  return families.flatMap(family => shuffled(addresses.filter(({ host }) => isIP(host) === family)));
}

/** Milliseconds that a lookup of a name may take. */
const LOOKUP_TIMEOUT = 1_000;

/** Finds every address that a name has, of either family. */
export type Lookup = (name: string) => Promise<readonly string[]>;

const bySystem: Lookup = async name => {
  const { lookup } = await import('node:dns/promises'); // loaded only for host names, since it takes a while
  return (await lookup(name, { all: true })).map(({ address }) => address);
};

/**
 * The addresses to dial for an address. A name may have several: those of all nodes, as with a headless service in
 * Kubernetes, or one of each IP family. A name with a single address stays as it is. Empty when the lookup fails.
 */
export async function placesOf(address: Address, find: Lookup = bySystem): Promise<readonly Address[]> {
  const { host, port } = address;
  if (isIP(host) !== 0) return [address];
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<readonly string[]>(resolve => {
    timer = setTimeout(() => resolve([]), LOOKUP_TIMEOUT);
  });
  const found = await Promise.race([find(host).catch(() => []), late]);
  clearTimeout(timer);
  const hosts = [...new Set(found)];
  // The name of a single address is kept, since it reads better in messages.
  return hosts.length === 1 && find === bySystem ? [address] : hosts.map(one => ({ host: one, port }));
}
