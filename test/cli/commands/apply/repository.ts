/* A team's directory with raftline.yaml, for the tests of `apply`. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join, sep } from 'node:path';
import { expect } from 'chai';
import { generateKeyPair } from '../../../../client/age/age.ts';
import { createToken } from '../../../../client/tooling/apply/tokens.ts';
import { InProcessProgram, type RunResult } from '../../../shared/program.ts';
import { makeScratchDirectory } from '../../../shared/scratch.ts';
import type { TestCluster } from '../../../shared/test-cluster.ts';

const SCHEMA = {
  required: ['size'],
  properties: {
    size: { type: 'integer', maximum: 100 },
    db: { required: ['host'], properties: { password: { minLength: 4 }, url: { pattern: '^pg:' } } },
    users: { items: { required: ['name'], properties: { password: { type: 'string', minLength: 4 } } } },
  },
};

/** New for each test of the current suite, with the layers /common/, /prod/ over it, and /canary/ over both. */
export class Repository {
  recipient = '';
  otherRecipient = '';
  #directory = '';
  readonly #cluster: TestCluster | undefined;

  constructor(cluster?: TestCluster) {
    this.#cluster = cluster;
    beforeEach(async () => {
      this.#directory = makeScratchDirectory();
      const [own, other] = [await generateKeyPair(), await generateKeyPair()];
      [this.recipient, this.otherRecipient] = [own.recipient, other.recipient];
      this.write({
        'own.key': own.secretKey,
        'other.key': other.secretKey,
        'schema.json': JSON.stringify(SCHEMA),
        'common.yaml': 'size: 10\ndb:\n  port: 5432\n',
        'prod.yaml': 'db:\n  host: pg\n',
        'canary.yaml': '# no experiment\n',
        'raftline.yaml': `schema: schema.json
encrypt: ['*password']
layers:
  /common/: { file: common.yaml, partial: true }
  /prod/: { file: prod.yaml, base: /common/, recipients: [${this.recipient}] }
  /canary/: { file: canary.yaml, base: /prod/ }
`,
      });
    });
    afterEach(() => rmSync(this.#directory, { recursive: true }));
  }

  path(name: string): string {
    return join(this.#directory, name);
  }

  read(name: string): Buffer {
    return readFileSync(this.path(name));
  }

  write(files: Readonly<Record<string, string | Buffer>>): void {
    for (const [name, content] of Object.entries(files)) writeFileSync(this.path(name), content);
  }

  replace(name: string, old: string, text: string): void {
    expect(String(this.read(name))).to.include(old);
    this.write({ [name]: String(this.read(name)).replace(old, text) });
  }

  /** Gives the manifest this name, or none. The name comes last, so that the other lines keep their numbers. */
  setName(name: string | undefined): void {
    const unnamed = String(this.read('raftline.yaml')).replace(/^name: .*\n/m, '');
    this.write({ 'raftline.yaml': name === undefined ? unnamed : `${unnamed}name: ${name}\n` });
  }

  token(secret: string, recipient = this.recipient): Promise<string> {
    return createToken(secret, [recipient], false);
  }

  /** The output names files as if the command had run in the directory. */
  async run(args: readonly string[], input = ''): Promise<RunResult> {
    const all = [...args, '--file', this.path('raftline.yaml')];
    const { status, out, err } = await (this.#cluster?.launch(...all) ?? new InProcessProgram(all)).finish(
      input,
    );
    const shorten = (text: string) => text.replaceAll(this.#directory + sep, '');
    return { status, out: shorten(out), err: shorten(err) };
  }

  /** Expects a success without a warning. */
  async apply(...args: string[]): Promise<string> {
    const { out, ...rest } = await this.run(['apply', ...args]);
    expect(rest).to.deep.equal({ status: 0, err: '' });
    return out;
  }

  /** Expects a success that undoes something, and returns what it says about that. */
  async overwrite(...args: string[]): Promise<string> {
    const { status, err } = await this.run(['apply', '--overwrite', ...args]);
    expect(err).to.include('--overwrite undoes these changes');
    expect(status, err).to.equal(0);
    return err;
  }

  /** Like `overwrite`, for files that may be outdated. */
  async ignoreHistory(): Promise<string> {
    const { status, err } = await this.run(['apply', '--ignore-history']);
    expect(err).to.include('--ignore-history undoes these changes');
    expect(status, err).to.equal(0);
    return err;
  }

  /** Expects a run that prints `text` on standard error, writes nothing and shows no secret. */
  async expectNoWrite(expectedStatus: number, text: string, ...args: string[]): Promise<string> {
    const client = (this.#cluster as TestCluster).client();
    const { rev } = await client.ping();
    const { status, out, err } = await this.run(['apply', ...args]);
    expect(err).to.include(text);
    expect(out + err).not.to.include('hunter2');
    expect({ status, rev: (await client.ping()).rev }).to.deep.equal({ status: expectedStatus, rev });
    return err;
  }

  async encrypt(key: string, input: string): Promise<string> {
    const { out, ...rest } = await this.run(['secrets', 'encrypt', key], input);
    expect(rest).to.deep.equal({ status: 0, err: '' });
    return out.trim();
  }
}

/** The same secret on line 3 of each format. */
export const FORMATS: Readonly<Record<string, (secret: string) => string>> = {
  'app.yaml': secret => `# café\nsize: 7\npassword: ${secret}\n`,
  'app.json': secret => `{ // café\n"size": 7,\n"password": "${secret}",\n}\n`,
  'app.toml': secret => `# café\nsize = 7\npassword = "${secret}"\n`,
  '.env.app': secret => `# café\nsize=7\npassword=${secret}\n`,
  'app.properties': secret => `# café\nsize=7\npassword=${secret}\n`,
  'app.ini': secret => `; café\nsize = 7\npassword = ${secret}\n`,
};
