/* Follows docs/guides/service-discovery.md with real processes. Only addresses, ids and directories are replaced. */

import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, existsSync, readFileSync, rmSync } from 'node:fs';
import { Agent, createServer, get, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import type { Client } from '../../../client/client.ts';
import { restore } from '../../../server/disk/restore.ts';
import { parseAddress } from '../../../src/wire/address.ts';
import { freeAddresses } from '../../../tools/shared/free-ports.ts';
import { eventually } from '../../shared/cluster.ts';
import { LoadBalancer } from '../../shared/load-balancer.ts';
import { full, long } from '../../shared/long.ts';
import { PROGRAM, ProgramRun } from '../../shared/program.ts';
import { skip } from '../../shared/skip.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { readProjectFile } from './runbook.ts';

const ROOT = join(import.meta.dirname, '../../../');
const IDS = ['web-1', 'web-2', 'web-3'];
const REQUEST_INTERVAL_MS = 40;
/** Longer than the TTL of a registration. */
const OUTAGE_MS = 11_000;
/** haproxy can change its user only if root starts it. */
const CAN_DROP_ROOT = process.getuid?.() === 0 && spawnSync('id', ['haproxy']).status === 0;

/**
 * The application. It answers with its address, and fails one check for each file that names its id. It does not know the
 * path of haproxy's check.
 */
const SERVER = `const { existsSync, rmSync } = require('node:fs');
const { ID, ADDRESS } = process.env;
const server = require('node:http').createServer(({ url }, response) => {
  if (url === '/alive') {
    if (existsSync('overloaded')) return response.on('close', () => console.log('unanswered'));
    response.statusCode = 404;
  }
  if (url === '/health' && existsSync(ID + '.sick')) {
    rmSync(ID + '.sick');
    response.statusCode = 503;
  }
  setTimeout(() => response.end(ADDRESS), 20);
});
server.listen(ADDRESS.split(':')[1], '127.0.0.1');
process.on('SIGTERM', () => server.close());`;

/** The code blocks of a section of the guide. */
function blocksOf(heading: string): string[] {
  const sections = readProjectFile('docs/guides/service-discovery.md').split(/^## /m);
  const section = sections.find(part => part.startsWith(`${heading}\n`)) ?? '';
  return [...section.matchAll(/^```\w+\n(.*?)^```$/gms)].map(([, block = '']) => block);
}

class Process extends ProgramRun {
  readonly pid: number | undefined;

  constructor(child: ChildProcess) {
    super(
      child,
      once(child, 'close').then(([status, signal]) => ({ status, signal })),
    );
    this.pid = child.pid;
  }
}

/** Requests to the proxy, over new and over reused connections. */
class Traffic {
  readonly failures: string[] = [];
  readonly #address: string;
  readonly #loops: Promise<void>[];
  readonly #agent = new Agent({ keepAlive: true });
  #replies: string[] = [];
  #isOver = false;

  constructor(address: string) {
    this.#address = address;
    this.#loops = [this.#send(this.#agent), this.#send(false)];
  }

  /** Waits until the latest requests were answered by exactly these servers. */
  async reaches(expected: readonly string[]): Promise<void> {
    this.#replies = [];
    const latest = () => [...new Set(this.#replies.slice(-12))].sort().join();
    await eventually(
      () => `requests reach ${expected}, and not ${latest()}`,
      () => this.#replies.length >= 12 && latest() === expected.toSorted().join(),
    );
  }

  async stop(): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#loops);
    this.#agent.destroy();
  }

  async #send(agent: Agent | false): Promise<void> {
    while (!this.#isOver) {
      await request(this.#address, agent).then(
        reply => this.#replies.push(reply),
        error => this.failures.push(String(error)),
      );
      await sleep(REQUEST_INTERVAL_MS);
    }
  }
}

/** A server in this process. Nothing withdraws it when it fails, so only haproxy can avoid it. */
class Backend {
  isHung = false;
  /** The requests whose clients have given up. */
  abandoned = 0;
  readonly #unanswered = new Set<ServerResponse>();
  readonly #server = createServer((_request, response) => {
    if (!this.isHung) return void response.end(this.address);
    this.#unanswered.add(response.on('close', () => (this.abandoned += 1)));
  });
  address = '';

  async listen(): Promise<this> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
    this.address = `127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
    return this;
  }

  resume(): void {
    this.isHung = false;
    for (const response of this.#unanswered) response.end(this.address);
  }

  close(): void {
    this.#server.close();
    this.#server.closeAllConnections();
  }
}

function request(address: string, agent: Agent | false): Promise<string> {
  return new Promise((resolve, reject) => {
    get(`http://${address}/`, { agent }, response => {
      if (response.statusCode === 200) resolve(text(response));
      else reject(new Error(`status ${response.resume().statusCode}`));
    }).on('error', reject);
  });
}

long.describe('the guide to service discovery', function () {
  this.timeout(180_000).slow(40_000);
  const cluster = new TestCluster();
  const processes: Process[] = [];
  const instances = new Map<string, { readonly address: string; readonly process: Process }>();
  /** In the order of the store. The instances start concurrently, so that of the map varies. */
  const sorted = () => [...instances].sort(([a], [b]) => a.localeCompare(b));
  const addresses = () => sorted().map(([, { address }]) => address);
  const read = (name: string) =>
    existsSync(cluster.path(name)) ? readFileSync(cluster.path(name), 'utf8') : '';
  /** The instances reach the cluster through this, so that they alone can be cut off. */
  let link: LoadBalancer | undefined;
  let traffic: Traffic;
  let renderer: Process;
  let proxy: Process;
  let proxyAddress = '';
  /** Stands for port 80. */
  const portless = new Backend();
  let admin: Client;

  function start(argv: readonly string[], env: object = {}, cwd = cluster.temporaryDirectory): Process {
    const PATH = `${cluster.temporaryDirectory}:${process.env.PATH}`;
    const fullEnv = { ...process.env, PATH, RAFTLINE_ADDRESS: cluster.address('n1'), ...env };
    processes.push(new Process(spawn(argv[0] ?? '', argv.slice(1), { cwd, env: fullEnv })));
    return processes.at(-1) as Process;
  }

  function startCommand(command: string, env?: object): Process {
    const line = command.replace(/\/(etc\/haproxy|etc\/prometheus|var\/cache\/raftline)\//g, './');
    return start(['sh', '-c', `exec env ${line}`], env);
  }

  function startModule(program: string, env?: object): Process {
    return start([process.execPath, '--input-type=module', '--eval', program], env, ROOT);
  }

  function writeScript(name: string, line: string): void {
    chmodSync(cluster.write(name, `#!/bin/sh\n${line}\n`), 0o755);
  }

  /** Starts an instance at a new address, and waits until it is listed. */
  async function startInstance(id: string, section = 'Register each instance'): Promise<void> {
    const [address = ''] = await freeAddresses(1);
    const [block = ''] = blocksOf(section);
    const code = block
      .replace('hello from web-1', address)
      .replaceAll('web-1', id)
      .replaceAll('10.0.0.5:8080', address)
      .replace('listen(8080)', `listen(${parseAddress(address).port}, '127.0.0.1')`);
    const env = { ID: id, ADDRESS: address, RAFTLINE_ADDRESS: link?.address };
    instances.set(id, {
      address,
      process: (code.startsWith('import') ? startModule : startCommand)(code, env),
    });
    await eventually(`${id} is listed`, async () => (await listed()).includes(address));
  }

  async function listed(): Promise<string[]> {
    const found: string[] = [];
    for await (const { value } of admin.list('/services/web/', { values: true }))
      found.push(JSON.parse(value ?? '').address);
    return found;
  }

  before(async function () {
    for (const program of ['haproxy', 'curl'])
      if (spawnSync('sh', ['-c', `command -v ${program}`]).status !== 0) skip(this, `needs ${program}`);
    await cluster.bootstrap({ nodes: 1 });
    admin = cluster.client(['n1'], { timeout: 60_000 });
    link = await LoadBalancer.listen(cluster.address('n1'));
    cluster.write('server.js', SERVER);
    cluster.write('package.json', '{}');
    writeScript('raftline', `exec "${process.execPath}" "${PROGRAM}" "$@"`);
    // What the unit of Debian's package does. Until haproxy runs, it fails, and `render` repeats it.
    writeScript('systemctl', 'test "$*" = "reload haproxy" && kill -USR2 "$(cat haproxy.pid)"');
    await Promise.all(IDS.map(id => startInstance(id)));
    expect(await cluster.run('backup', cluster.path('backup'))).to.include({ status: 0 });

    [proxyAddress = ''] = await freeAddresses(1);
    await portless.listen();
    const [template = '', command = ''] = blocksOf('Configure haproxy');
    expect(template).to.include('%}:80{%');
    const local = template
      .replace('bind :80', `bind ${proxyAddress}`)
      .replace('%}:80{%', `%}:${portless.address.split(':')[1]}{%`)
      .replaceAll('abns@web', `abns@web-${process.pid}`)
      .replace('/var/lib/haproxy', cluster.temporaryDirectory);
    cluster.write('haproxy.liquid', CAN_DROP_ROOT ? local : local.replace(/^ *(user|group|chroot) .*/gm, ''));
    renderer = startCommand(command);
    await eventually('the first reload has failed', () => renderer.errors.includes('is written, but'));
    proxy = start(['haproxy', '-W', '-f', 'haproxy.cfg']);
    await eventually('haproxy answers', () => request(proxyAddress, false).catch(() => false));
    cluster.write('haproxy.pid', String(proxy.pid));
    await eventually('the reload was repeated', () => renderer.errors.includes('is up to date again'));
    traffic = new Traffic(proxyAddress);
    await traffic.reaches(addresses());
  });

  beforeEach(() => traffic.failures.splice(0));

  after(async () => {
    await (traffic as Traffic | undefined)?.stop();
    await Promise.all(processes.map(each => each.terminate()));
    portless.close();
    await link?.close();
    await cluster.close();
  });

  it('does not serve requests as root', function () {
    if (!CAN_DROP_ROOT) skip(this, 'needs root, and the user that the template names');
    const [, worker] = [...proxy.errors.matchAll(/New worker \((\d+)\)/g)].at(-1) ?? [];
    expect(readFileSync(`/proc/${worker}/status`, 'utf8')).to.match(/^Uid:\s+[1-9]/m);
  });

  it('loses no request when all servers are too slow for the check of haproxy', async () => {
    cluster.write('overloaded', '');
    try {
      for (const { process } of instances.values()) await process.waitForOutput(/(unanswered\n){2}/);
      await traffic.reaches(addresses());
    } finally {
      rmSync(cluster.path('overloaded'));
    }
    expect(traffic.failures).to.deep.equal([]);
  });

  describe('with a second machine', () => {
    const backends = Array.from({ length: 4 }, () => new Backend());
    const addressesOf = (some: readonly Backend[]) => some.map(({ address }) => address);
    let client: Client;

    before(async () => {
      client = cluster.client();
      await Promise.all(backends.map(backend => backend.listen()));
      // The C library rejects this name without asking a name server.
      await client.register('web', { id: 'unresolved', address: '-web.invalid:8080' });
      for (const [index, { address }] of backends.entries())
        await client.register('web', { id: `web@${index}`, address });
    });

    after(async () => {
      await client.close();
      for (const backend of backends) backend.close();
      await eventually('the machine has left', async () => (await listed()).length === IDS.length);
    });

    it('follows the list despite an id with @, and a name that does not resolve', async () => {
      await traffic.reaches([...addresses(), ...addressesOf(backends)]);
      expect(traffic.failures).to.deep.equal([]);
    });

    it('avoids a server that hangs with its port open, but not those that answer its check with 404', async () => {
      const [hung, ...others] = backends as [Backend, ...Backend[]];
      hung.isHung = true;
      try {
        await eventually('haproxy has given up three checks', () => hung.abandoned >= 3);
        const replies = await Promise.all(Array.from({ length: 12 }, () => request(proxyAddress, false)));
        expect([...addresses(), ...addressesOf(others)]).to.include.members(replies);
      } finally {
        hung.resume();
      }
      await traffic.reaches([...addresses(), ...addressesOf(backends)]);
    });

    it('loses no new request when that machine dies with its four instances', async () => {
      for (const backend of backends) backend.close();
      for (let count = 0; count < 12; count += 1)
        expect(await request(proxyAddress, false)).to.be.oneOf(addresses());
    });

    it('uses port 80 for an address without a port', async () => {
      const registration = await client.register('web', { id: 'portless', address: '127.0.0.1' });
      await traffic.reaches([...addresses(), portless.address]);
      await registration.withdraw();
    });

    it('says why a malformed address blocks the updates', async () => {
      const registration = await client.register('web', { id: 'malformed', address: '127.0.0.1:http' });
      await eventually('render prints the reason', () => /ALERT.*port/.test(renderer.errors));
      await registration.withdraw();
    });
  });

  it('loses no request, and withdraws no instance, when every check fails once', async () => {
    const { rev } = await admin.get('/services/');
    for (const id of IDS) cluster.write(`${id}.sick`, '');
    for (const { process } of instances.values())
      await eventually('the check has failed', () => /after 1 of 3 failures.*503/.test(process.errors));
    await traffic.reaches(addresses());
    expect({ failures: traffic.failures, rev: (await admin.get('/services/')).rev }).to.deep.equal({
      failures: [],
      rev,
    });
  });

  it('loses no request in a rolling deployment, also of the Node.js program, or of an idle client', async () => {
    const idleClient = new Agent({ keepAlive: true });
    await request(proxyAddress, idleClient);
    const steps = [['web-1', 'From Node.js'], ['web-2'], ['web-1', 'From Node.js'], ['web-3']];
    for (const [id = '', section] of steps) {
      expect(await instances.get(id)?.process.terminate()).to.deep.equal({ status: 0, signal: null });
      await startInstance(id, section);
    }
    await traffic.reaches(addresses());
    expect(await request(proxyAddress, idleClient).finally(() => idleClient.destroy())).to.be.oneOf(
      addresses(),
    );
    expect(traffic.failures).to.deep.equal([]);
  });

  it('loses no request while the instances are cut off from the cluster', async () => {
    const balancer = link as LoadBalancer;
    balancer.admissionDelayMs = 600_000;
    balancer.blackholeConnections();
    await eventually('all instances have expired', () =>
      renderer.errors.includes('its last 3 instances stay'),
    );
    await traffic.reaches(addresses());
    balancer.admissionDelayMs = 0;
    await eventually('all instances are back', async () => (await listed()).length === IDS.length);
    await traffic.reaches(addresses());
    expect(traffic.failures).to.deep.equal([]);
  });

  full.it('loses no request in an outage of the cluster', async () => {
    await cluster.stop('n1');
    await sleep(OUTAGE_MS);
    await cluster.node('n1').start();
    await eventually('render has reconnected', () => renderer.errors.includes('receiving changes again'));
    await traffic.reaches(addresses());
    expect(traffic.failures).to.deep.equal([]);
  });

  it('routes to the current addresses after a restore from a backup with older ones', async () => {
    const node = cluster.node('n1');
    await node.stop();
    node.wipe();
    const nodes = [{ id: 'n1', address: node.address }];
    await restore({ backup: cluster.path('backup'), data: node.directory, id: 'n1', nodes });
    await node.start();
    await eventually('the instances are listed', async () => `${await listed()}` === `${addresses()}`);
    await traffic.reaches(addresses());
  });

  it('has a Node.js consumer that reaches an instance', async () => {
    const { status, out, err } = await startModule(blocksOf('From Node.js')[1] ?? '').finish();
    expect({ status, err }).to.deep.equal({ status: 0, err: '' });
    expect(out.trim()).to.be.oneOf(addresses());
  });

  it('has a template that writes the targets of Prometheus', async () => {
    const [template = '', command = ''] = blocksOf('Targets for Prometheus');
    cluster.write('targets.liquid', template);
    const targetRenderer = startCommand(command);
    await eventually('the file is written', () => read('web.json'));
    await targetRenderer.terminate();
    expect(JSON.parse(read('web.json'))).to.deep.equal(
      sorted().map(([instance, { address }]) => ({ targets: [address], labels: { instance } })),
    );
  });

  it('keeps the targets of a dead service when their render restarts', async () => {
    const [template = '', command = ''] = blocksOf('Targets for Prometheus').map(block =>
      block.replace(/"web"|(?:web|prometheus)(?=\.json)/g, name => name.replace(/\w+/, 'batch-$&')),
    );
    cluster.write('targets.liquid', template);
    const registration = await admin.register('batch-web', { id: 'one', address: '127.0.0.1:1' });
    const first = startCommand(command);
    await eventually('the file is written', () => read('batch-web.json'));
    await registration.withdraw();
    await eventually('the service is dead', () => first.errors.includes('has no instances'));
    await first.terminate();
    rmSync(cluster.path('batch-web.json'));
    startCommand(command);
    await eventually('the file is written again', () => read('batch-web.json'));
    expect(JSON.parse(read('batch-web.json'))).to.deep.equal([
      { targets: ['127.0.0.1:1'], labels: { instance: 'one' } },
    ]);
  });
});
