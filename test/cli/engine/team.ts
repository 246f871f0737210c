/* A team's three layers with their policies and keys, as the model test uses and observes them. */

import { readFileSync } from 'node:fs';
import { armor, Decrypter } from 'age-encryption';
import { expect } from 'chai';
import type { Client } from '../../../client/client.ts';
import { WITH_OUTLINES } from '../../../client/context/outlines.ts';
import type { Rng } from '../../../sim/core/rng.ts';
import type { TestCluster } from '../../shared/test-cluster.ts';
import { type Document, SECRET_MARK } from './documents.ts';

export const COMMON = '/common/';
export const PRODUCTION = '/production/';
export const CANARY = '/canary/';
/** No layer, but the prefix of a properties file. */
export const SPRING = '/spring/';
export const LAYERS = [COMMON, PRODUCTION, CANARY];

const SCHEMA = {
  properties: {
    size: { type: 'integer' },
    hosts: { type: 'array' },
    db: { properties: { host: { type: 'string' }, password: { type: 'string' } } },
  },
};
const CIPHERTEXT = /-----BEGIN AGE.*?END AGE ENCRYPTED FILE-----/gs;

export interface Outcome {
  readonly status: number | null;
  readonly out: string;
  readonly err: string;
  /** The command has succeeded, without a warning and without leaving a key out. */
  readonly isQuiet: boolean;
}

export interface Observation {
  /** The stored text of each key, by its path in the layer. */
  readonly stored: ReadonlyMap<string, string>;
  readonly document: Document;
  /** The paths that have a password in plain text, or one that a recipient of the policy cannot decrypt. */
  readonly unprotected: readonly string[];
}

export class Team {
  readonly rng: Rng;
  readonly client: Client;
  readonly isExact: boolean;
  /** The commands so far, for the message of a failure. */
  readonly log: string[] = [];
  /** A file with all secret keys. */
  identity = '';
  readonly #cluster: TestCluster;
  /** The secret key of each recipient. */
  readonly #keys = new Map<string, string>();
  readonly #recipients = new Map<string, readonly string[]>();
  #fileCount = 0;

  constructor(cluster: TestCluster, rng: Rng) {
    this.#cluster = cluster;
    this.rng = rng;
    this.client = cluster.client();
    this.isExact = rng.chance(0.75);
  }

  async setUp(): Promise<void> {
    for (const name of ['a.key', 'b.key']) {
      const file = this.#cluster.path(name);
      const recipient = (await this.run('secrets', 'keygen', file)).out.trim();
      this.#keys.set(recipient, /^AGE-SECRET-KEY.*/m.exec(readFileSync(file, 'utf8'))?.[0] ?? '');
    }
    this.identity = this.write('key', [...this.#keys.values()].join('\n'));
    const schema = this.rng.chance(0.5) ? { schema: SCHEMA, partial: true } : {};
    await this.client.setPolicy(SPRING, {
      encrypt: ['*/password'],
      recipients: this.chooseRecipients(SPRING),
    });
    for (const layer of LAYERS) {
      const pinned = layer === PRODUCTION && this.rng.chance(0.4) ? { pinned: ['db/host'] } : {};
      const policy = { keepVersions: 50, encrypt: ['*/password'], ...schema, ...pinned };
      await this.client.setPolicy(layer, { ...policy, recipients: this.chooseRecipients(layer) });
    }
  }

  chooseRecipients(layer: string): readonly string[] {
    const all = [...this.#keys.keys()];
    const recipients = this.rng.pick([all, all.slice(0, 1), all.slice(1)]);
    this.#recipients.set(layer, recipients);
    return recipients;
  }

  write(extension: string, text: string): string {
    this.#fileCount += 1;
    if (extension !== 'key') this.log.push(`${this.#fileCount}.${extension}: ${text}`);
    return this.#cluster.write(`${this.#fileCount}.${extension}`, text);
  }

  /** Lets the next `edit` save this text. */
  setEditor(text: string): void {
    this.#cluster.env.VISUAL = `cp ${this.write('json', text)}`;
  }

  async run(...args: string[]): Promise<Outcome> {
    const result = await this.#cluster.run(...args);
    return { ...result, isQuiet: result.status === 0 && !/warning|left alone/.test(result.err) };
  }

  /** Runs a command that writes. */
  async change(...args: string[]): Promise<Outcome> {
    const outcome = await this.run(...args);
    const line = args.join(' ').replaceAll(`${this.#cluster.temporaryDirectory}/`, '');
    this.log.push(`$ ${line} (status ${outcome.status}) ${outcome.err.trim()}`);
    return outcome;
  }

  async observe(layer: string): Promise<Observation> {
    const stored = new Map<string, string>();
    const unprotected: string[] = [];
    for await (const { key, value } of this.client.list(layer, { values: true, ...WITH_OUTLINES })) {
      const path = key.slice(layer.length);
      stored.set(path, value ?? '');
      if (!(await this.#isProtected(layer, value ?? ''))) unprotected.push(path);
    }
    if (stored.size === 0) return { stored, document: {}, unprotected };
    const exported = await this.run(
      'export',
      layer,
      '--format=json',
      '--reveal',
      '--identity',
      this.identity,
    );
    expect(exported.status, exported.err).to.equal(0);
    return { stored, document: JSON.parse(exported.out), unprotected };
  }

  /** Decrypts with age itself, and with the key of each recipient alone. */
  async #isProtected(layer: string, value: string): Promise<boolean> {
    if (value.replace(CIPHERTEXT, '').includes(SECRET_MARK)) return false;
    for (const [ciphertext] of value.matchAll(CIPHERTEXT))
      for (const recipient of this.#recipients.get(layer) ?? []) {
        const decrypter = new Decrypter();
        decrypter.addIdentity(this.#keys.get(recipient) ?? '');
        const file = armor.decode(ciphertext.replaceAll('\\n', '\n'));
        if ((await decrypter.decrypt(file).catch(() => undefined)) === undefined) return false;
      }
    return true;
  }

  /** A new client with the identity, as an application has. */
  application(): Client {
    return this.#cluster.client(undefined, { identity: this.identity });
  }
}
