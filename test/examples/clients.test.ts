import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { expect } from 'chai';
import { connect } from '../../client/client.ts';
import { MAX_FEATURE_LEVEL } from '../../server/state/command-levels.ts';
import { Verdicts } from '../../tools/chaos/verdicts.ts';
import { World } from '../../tools/chaos/world.ts';
import { freePort } from '../../tools/shared/free-ports.ts';
import { LineClient } from '../../tools/shared/line-client.ts';
import { TestCertificates } from '../shared/certificates.ts';
import { connectedLeader, eventually, startCluster } from '../shared/cluster.ts';
import { long } from '../shared/long.ts';
import { startNode } from '../shared/nodes.ts';
import { cheapHash } from '../shared/passwords.ts';
import { rejection, startScriptedServer } from '../shared/scripted-server.ts';
import { buildProgram, LANGUAGES, PROGRAM_ENV } from './clients/programs.ts';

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

for (const language of LANGUAGES) {
  long.describe(`the client for ${language}`, function () {
    this.timeout(240_000).slow(60_000);
    const directory = mkdtempSync(join(tmpdir(), 'raftline-clients-'));
    let program: string[];

    before(function () {
      program = buildProgram(this, language, 'drive', directory);
    });
    after(() => rmSync(directory, { recursive: true, force: true }));

    it(`the client for ${language} applies every write once, and misses no event, when the leader is killed`, async () => {
      const cluster = await startCluster({ nodes: 3, hasFailover: true, data: join(directory, 'data') });
      try {
        const request = (id: string, message: object) =>
          LineClient.request(cluster.node(id).address, message);
        const leader = await connectedLeader(cluster);
        await eventually(
          'the cluster is at the highest feature level',
          async () => (await request(leader, { op: 'status' })).level === MAX_FEATURE_LEVEL,
        );
        const env = { ADDRESSES: cluster.addresses.join(), TOTAL: String(INCREMENT_COUNT) };
        const { said, errors } = await run(program, env, async () => {
          // The next write is sent to a cluster that does not know yet that its leader is dead.
          await cluster.node(await connectedLeader(cluster)).kill();
        });
        expect(said, errors).to.deep.equal([
          ...EXPECTED_BASIC_OUTPUT,
          ['watching', 0],
          ['counting'],
          ['counted', String(INCREMENT_COUNT), true],
        ]);
      } finally {
        await cluster.stop();
      }
    });

    it(`a watch of the client for ${language} leaves a node that is behind, and one that is frozen`, async () => {
      const data = mkdtempSync(join(directory, 'behind-'));
      const world = await World.start({
        stage: 8,
        nodes: 3,
        directory: data,
        verdicts: new Verdicts(),
        hasSwitchboard: true,
      });
      const [command = '', ...args] = program;
      const env = {
        ...PROGRAM_ENV,
        ADDRESSES: world.cluster.addresses.join(),
        FOLLOW: '1',
      };
      const child = spawn(command, args, { env, stdio: ['ignore', 'pipe', 'inherit'] });
      const closed = once(child, 'close');
      const lines: string[] = [];
      createInterface(child.stdout).on('line', line => lines.push(line));
      const writer = connect(world.cluster.addresses, { timeout: 60_000 });
      /** Breaks the node that has the watch, and then makes a change. */
      const changeAfter = async (value: string, breakNode: (id: string) => unknown) => {
        let watched: string[] = [];
        await eventually('the watch is current at one node', async () => {
          const statuses = await Promise.all(world.ids.map(id => world.request(id, { op: 'status' })));
          watched = world.ids.filter((_, index) => statuses[index]?.watches === 1);
          return (
            watched.length === 1 && lines.findLast(line => line.includes('current')) === '["current",true]'
          );
        });
        const linesBefore = lines.length;
        await breakNode(watched[0] ?? '');
        await writer.set('/flags/a', value);
        await eventually(`the watch has ${value}`, () => lines.includes(`["value","${value}"]`));
        expect(lines.slice(linesBefore)).to.include('["current",false]');
      };
      try {
        await changeAfter('after the cut', id =>
          world.cluster.partition([[id], world.ids.filter(other => other !== id)]),
        );
        world.cluster.heal();
        await changeAfter('after the pause', id => world.node(id).pause());
        expect(lines.filter(line => line.includes('value'))).to.have.length(2);
      } finally {
        child.kill('SIGKILL');
        await Promise.all([closed, writer.close()]);
        await world.stop(true);
      }
    });

    it(`the client for ${language} reports the earlier error if the deadline interrupts its last attempt`, async () => {
      const server = await startScriptedServer(
        (_request, socket, requestNumber) => {
          if (requestNumber === 1) socket.write(`${JSON.stringify(rejection('NO_LEADER', true, true))}\n`);
        },
        { greets: false },
      );
      try {
        const { errors } = await run(program, { ADDRESSES: server.address, TIMEOUT: '3' });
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
      const node = await startNode(8, { data: join(directory, 'secure'), nodes, listen, security });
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
        const { said, errors } = await run(program, { ...env, DB_PASSWORD: 'secret' });
        expect(said, errors).to.deep.equal(EXPECTED_BASIC_OUTPUT);
        const denied = await run(program, { ...env, DB_PASSWORD: 'wrong' });
        expect(denied.said).to.deep.equal([]);
        expect(denied.errors).to.include('UNAUTHENTICATED');
        const foreignEnv = { ...env, CA: others.path('ca.crt'), DB_PASSWORD: 'secret', TIMEOUT: '3' };
        const rejected = await run(program, foreignEnv);
        expect(rejected.said).to.deep.equal([]);
        expect(rejected.errors).to.match(/certificate/i);
      } finally {
        await root.close();
        await node.close();
        certificates.remove();
        others.remove();
      }
    });
  });
}
