import { expect } from 'chai';
import type { Client } from '../../../../client/client.ts';
import { hasOutlineName } from '../../../../config/document/listing.ts';
import type { RunResult } from '../../../shared/program.ts';
import { collect } from '../../../shared/scripted-server.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

/** A new node for each test of a suite, and the commands that import into its prefix `/p/`. */
export class Importing {
  readonly cluster = TestCluster.forEachTest({ nodes: 1 });
  client!: Client;

  constructor() {
    beforeEach(() => {
      this.client = this.cluster.client();
    });
  }

  /** A later `--prefix` among the flags replaces `/p/`. */
  attempt(file: string, text: string, ...flags: string[]): Promise<RunResult> {
    const prefix = flags.includes('--prefix') ? [] : ['--prefix', '/p/'];
    return this.cluster.run('import', this.cluster.write(file, text), ...prefix, ...flags);
  }

  /** Resolves with what the import has printed on standard error. */
  async import(file: string, text: string, ...flags: string[]): Promise<string> {
    const { status, err } = await this.attempt(file, text, ...flags);
    expect(status, err).to.equal(0);
    return err;
  }

  /** Resolves with the message, and checks that nothing was written. */
  async refusalOf(file: string, text: string, ...flags: string[]): Promise<string> {
    const { rev } = await this.client.ping();
    const { status, err } = await this.attempt(file, text, ...flags);
    expect({ status, rev: (await this.client.ping()).rev }, err).to.deep.equal({ status: 2, rev });
    return err;
  }

  async output(...args: string[]): Promise<string> {
    const { status, out, err } = await this.cluster.run(...args);
    expect(status, err).to.equal(0);
    return out;
  }

  async rendered(...layers: string[]): Promise<unknown> {
    return JSON.parse(
      await this.output('render', ...(layers.length > 0 ? layers : ['/p/']), '--format=json'),
    );
  }

  /** Saves a text in the editor of `/p/`. */
  edit(text: string, format = 'yaml'): Promise<RunResult> {
    this.cluster.env.VISUAL = `cp ${this.cluster.write('edited', text)}`;
    return this.cluster.run('edit', '/p/', '--format', format);
  }

  /** Writes keys one by one, by their paths. */
  async store(texts: Iterable<readonly [string, string]> | Readonly<Record<string, string>>): Promise<void> {
    for (const [path, text] of Symbol.iterator in texts ? texts : Object.entries(texts))
      await this.client.set(`/p/${path}`, text);
  }

  /** The texts by path, without the outlines. */
  async stored(): Promise<Record<string, string | null>> {
    const entries = await collect(this.client.list('/p/', { values: true }));
    return Object.fromEntries(entries.map(({ key, value }) => [key.slice('/p/'.length), value]));
  }

  /** The directories that have an outline. */
  async outlined(): Promise<string[]> {
    const keys = await collect(this.client.list(''));
    return keys.filter(hasOutlineName).map(key => key.slice(0, key.lastIndexOf('/') + 1));
  }
}
