import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { expect } from 'chai';
import { MAX_FEATURE_LEVEL } from '../../server/state/command-levels.ts';
import { freePort } from '../../tools/shared/free-ports.ts';
import { TestCertificates } from '../shared/certificates.ts';
import { eventually } from '../shared/cluster.ts';
import { long } from '../shared/long.ts';
import { startNode } from '../shared/nodes.ts';
import { cheapHash } from '../shared/passwords.ts';
import { ProcessCluster } from '../shared/process-cluster.ts';
import { rejection, startScriptedServer } from '../shared/scripted-server.ts';
import { buildProgram, LANGUAGES, type Language, PROGRAM_ENV } from './clients/programs.ts';
import { RunningProgram } from './clients/running-program.ts';

/** What both programs print first, each line as JSON. */
const EXPECTED_BASIC_OUTPUT = [
  ['set', true, 'pg', null],
  ['refused', 'CONFLICT', true],
  ['txn', true, 2],
  ['outlines', ['/p/.raftline-outline']],
  ['list', ['/p/a=pg', '/p/b=ü']],
  ['removed', 3],
];
const INCREMENT_COUNT = 200;

/** Runs a program, and returns its output. After printing `["counting"]`, the program waits for `onCounting`. */
async function run([command = '', ...args]: string[], env: object, onCounting = async () => {}) {
  const child = spawn(command, args, { env: { ...PROGRAM_ENV, ...env } });
  let errors = '';
  child.stderr.on('data', chunk => {
    errors += chunk;
  });
  const closed = once(child, 'close');
  const messages: unknown[] = [];
  try {
    for await (const line of createInterface(child.stdout)) {
      messages.push(JSON.parse(line));
      if (line !== '["counting"]') continue;
      await onCounting();
      child.stdin.write('\n');
    }
  } finally {
    child.stdin.destroy();
    if (child.exitCode === null) child.kill('SIGKILL');
  }
  await closed;
  return { said: messages, errors };
}

long.describe('the single-file clients', function () {
  this.timeout(240_000).slow(60_000);
  const programs = new Map<Language, string[]>();
  let directory: string;

  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'raftline-clients-'));
  });
  after(() => rmSync(directory, { recursive: true, force: true }));

  /** Declares a suite for each language. The program is built before the first one. */
  function forEachLanguage(declare: (language: Language, program: () => string[]) => void): void {
    for (const language of LANGUAGES)
      describe(`the client for ${language}`, () => {
        before(function () {
          if (!programs.has(language))
            programs.set(language, buildProgram(this, language, 'drive', directory));
        });
        declare(language, () => programs.get(language) ?? []);
      });
  }

  describe('with one node', () =>
    forEachLanguage((language, program) => {
      it(`the client for ${language} reports the earlier error if the deadline interrupts its last attempt`, async () => {
        const server = await startScriptedServer(
          (_request, socket, requestNumber) => {
            if (requestNumber === 1) socket.write(`${JSON.stringify(rejection('NO_LEADER', true, true))}\n`);
          },
          { greets: false },
        );
        try {
          const { errors } = await run(program(), { ADDRESSES: server.address, TIMEOUT: '3' });
          expect(errors).to.include('NO_LEADER');
        } finally {
          await server.close();
        }
      });

      it(`the client for ${language} speaks TLS, accepts only nodes signed by its CA, and logs in`, async () => {
        const certificates = await TestCertificates.make();
        const others = await TestCertificates.make();
        const listen = { host: '127.0.0.1', port: await freePort() };
        const nodes = [{ id: 'n1', address: `${listen.host}:${listen.port}` }];
        const security = certificates.security('n1');
        const node = await startNode(8, { data: join(directory, language), nodes, listen, security });
        const root = await certificates.connect(node.address);
        try {
          await eventually(
            'the cluster is at the highest feature level',
            async () => (await root.request('status')).level === MAX_FEATURE_LEVEL,
          );
          for (const request of [
            { op: 'set-user', user: 'app', hash: cheapHash('secret'), all: true },
            { op: 'access', on: true },
          ])
            expect(await root.request(request)).to.include({ ok: true });
          const env = { ADDRESSES: node.address, CA: certificates.path('ca.crt'), DB_USER: 'app' };
          const { said, errors } = await run(program(), { ...env, DB_PASSWORD: 'secret' });
          expect(said, errors).to.deep.equal(EXPECTED_BASIC_OUTPUT);
          const denied = await run(program(), { ...env, DB_PASSWORD: 'wrong' });
          expect(denied.said).to.deep.equal([]);
          expect(denied.errors).to.include('UNAUTHENTICATED');
          const foreignEnv = { ...env, CA: others.path('ca.crt'), DB_PASSWORD: 'secret', TIMEOUT: '3' };
          const rejected = await run(program(), foreignEnv);
          expect(rejected.said).to.deep.equal([]);
          expect(rejected.errors).to.match(/certificate/i);
        } finally {
          await root.close();
          await node.close();
          certificates.remove();
          others.remove();
        }
      });
    }));

  describe('with a leader that is killed', () => {
    const nodes = ProcessCluster.forSuite({ hasFailover: true });

    forEachLanguage((language, program) => {
      it(`the client for ${language} applies every write once, and misses no event, when the leader is killed`, async () => {
        await nodes.client(undefined, { timeout: 60_000 }).remove({ prefix: '' });
        const env = { ADDRESSES: nodes.cluster.addresses.join(), TOTAL: String(INCREMENT_COUNT) };
        const { said, errors } = await run(program(), env, async () => {
          // The next write is sent to a cluster that does not know yet that its leader is dead.
          await nodes.cluster.node(await nodes.leader()).kill();
        });
        expect(said, errors).to.deep.equal([
          ...EXPECTED_BASIC_OUTPUT,
          ['watching', 0],
          ['counting'],
          ['counted', String(INCREMENT_COUNT), true],
        ]);
      });
    });
  });

  describe('with a node that is cut off or paused', () => {
    const nodes = ProcessCluster.forSuite({ hasFailover: true, hasSwitchboard: true });

    forEachLanguage((language, program) => {
      it(`a watch of the client for ${language} leaves a node that is behind, and one that is frozen`, async () => {
        const { cluster } = nodes;
        const writer = nodes.client(undefined, { timeout: 60_000 });
        await writer.remove({ prefix: '' });
        const app = new RunningProgram(program(), { ADDRESSES: cluster.addresses.join(), FOLLOW: '1' });
        const lines = () => app.said.map(words => words.join(' '));
        /** Breaks the node that has the watch, and then makes a change. */
        const changeAfter = async (value: string, breakNode: (id: string) => unknown) => {
          let watched: string[] = [];
          await app.waitUntil('the watch is current at one node', async () => {
            const statuses = await Promise.all(cluster.ids.map(id => nodes.request(id, { op: 'status' })));
            watched = cluster.ids.filter((_, index) => statuses[index]?.watches === 1);
            return (
              watched.length === 1 && lines().findLast(line => line.startsWith('current')) === 'current true'
            );
          });
          const linesBefore = app.said.length;
          await breakNode(watched[0] ?? '');
          await writer.set('/flags/a', value);
          await app.waitUntil(`the watch has ${value}`, () => lines().includes(`value ${value}`));
          expect(lines().slice(linesBefore)).to.include('current false');
        };
        try {
          await changeAfter('after the cut', id => cluster.partition([[id]]));
          cluster.heal();
          await changeAfter('after the pause', id => cluster.node(id).pause());
          expect(lines().filter(line => line.startsWith('value'))).to.have.length(2);
        } finally {
          await app.kill();
        }
      });
    });
  });
});
