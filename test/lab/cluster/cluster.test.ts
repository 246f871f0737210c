import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { createServer, Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { connect } from '../../../client/client.ts';
import { Cluster, type ClusterOptions } from '../../../lab/cluster/cluster.ts';
import { type NodeProcess, PROGRAM, requestOnce, StartFailure } from '../../../lab/cluster/node-process.ts';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { isAlive } from '../../shared/program.ts';

describe('a test cluster of real processes', () => {
  const started: Cluster[] = [];

  async function start(options: ClusterOptions): Promise<Cluster> {
    const cluster = await Cluster.start(options);
    started.push(cluster);
    return cluster;
  }

  afterEach(async () => {
    for (const cluster of started.splice(0)) await cluster.stop();
  });

  const value = async (node: NodeProcess): Promise<unknown> =>
    JSON.parse(await requestOnce(node.address, '{"op":"get","key":"/a","read":"stale"}', 30_000)).value;
  const set = (node: NodeProcess, text: string, timeout = 30_000) =>
    requestOnce(
      node.address,
      JSON.stringify({ op: 'set', key: '/a', value: text, timeout }),
      timeout + 1_000,
    );

  long.it('a node process reports whether it was stopped, was killed or exited on its own', async () => {
    const exits: string[] = [];
    const cluster = await start({ stage: 0, onEnd: node => exits.push(node.id) });
    const node = cluster.node('n1');
    expect([node.state, node.exit]).to.deep.equal(['running', undefined]);
    await node.stop();
    expect([node.state, node.exit]).to.deep.equal(['stopped', { status: 0, signal: null }]);
    await node.start();
    await node.kill();
    expect([node.state, node.exit]).to.deep.equal(['killed', { status: null, signal: 'SIGKILL' }]);
    expect(node.pid).to.equal(undefined);
    await node.restart();
    expect(exits).to.deep.equal([]);
    process.kill(node.pid ?? 0, 'SIGTERM');
    await eventually('the exit is reported', () => exits.length === 1);
    expect([node.state, node.exit]).to.deep.equal(['ended', { status: 0, signal: null }]);
  });

  long.it('killAll passes over a node that has exited while its output is still open', async () => {
    const holdOutput = `process.getBuiltinModule('node:child_process').spawn('sleep', ['3'], { stdio: 'inherit' })`;
    const cluster = await start({
      stage: 0,
      nodeFlags: () => [`--import=data:text/javascript,${holdOutput}`],
    });
    const { pid = Number.NaN } = cluster.node('n1');
    process.kill(pid, 'SIGKILL');
    await eventually('the process is reaped', () => !isAlive(pid) && !existsSync(`/proc/${pid}`));
    expect(() => cluster.killAll()).not.to.throw();
  });

  it('a failed start leaves no process, and its error contains the output of the node', async () => {
    const attempt = Cluster.start({ stage: 0, flags: ['--transport', 'pigeon'] });
    const failure = await attempt.then(
      () => undefined,
      (error: unknown) => error,
    );
    expect(failure).to.be.instanceOf(StartFailure);
    expect((failure as StartFailure).message).to.contain('n1 exited with status 2 before it listened');
    expect((failure as StartFailure).message).to.contain('unknown transport');
  });

  long.it('a network fault is refused unless the cluster was started with a switchboard', async () => {
    const cluster = await start({ stage: 2, nodes: 2 });
    const faults = {
      partition: () => cluster.partition([['n1']]),
      cut: () => cluster.cut('n1', 'n2'),
      reset: () => cluster.reset('n1', 'n2'),
      delay: () => cluster.delay('n1', 10),
      delayLink: () => cluster.delayLink('n1', 'n2', 10),
    };
    for (const [name, inject] of Object.entries(faults))
      expect(inject, name).to.throw('the nodes connect directly: start the cluster with hasSwitchboard');
  });

  long.it('the ports of a node that is down are not used by other clusters', async () => {
    const first = await start({ stage: 0 });
    await first.node('n1').kill();
    const second = await start({ stage: 0, firstPort: Number(first.addresses[0]?.split(':')[1]) });
    expect(second.addresses).not.to.deep.equal(first.addresses);
    await first.node('n1').restart();
  });

  long.it('ports that the OS reserves are skipped', async () => {
    const failures: unknown[] = [];
    const { listen } = Server.prototype;
    Server.prototype.listen = function (this: Server, ...args: unknown[]) {
      if (failures.length > 0) return Reflect.apply(listen, this, args);
      failures.push(args[0]);
      const error = Object.assign(new Error('listen EACCES: permission denied'), { code: 'EACCES' });
      setImmediate(() => this.emit('error', error));
      return this;
    };
    try {
      const cluster = await start({ stage: 0 });
      expect(Number(cluster.addresses[0]?.split(':')[1])).to.be.greaterThan(Number(failures[0]));
    } finally {
      Server.prototype.listen = listen;
    }
  });

  long.it('restarting a node reports an error if its address is in use', async () => {
    const cluster = await start({ stage: 0 });
    const node = cluster.node('n1');
    await node.kill();
    const portHolder = createServer();
    await new Promise<void>(resolve => {
      portHolder.listen(Number(node.address.split(':')[1]), '127.0.0.1', resolve);
    });
    const message = await node.restart().then(
      () => '',
      (error: Error) => error.message,
    );
    expect(message).to.contain(`${node.address} is in use`);
    await new Promise(resolve => portHolder.close(resolve));
    await node.restart();
  });

  long.it('a cluster without a running node has no leader', async () => {
    const cluster = await start({ stage: 0 });
    expect((await cluster.leader()).id).to.equal('n1');
    await cluster.node('n1').kill();
    expect(await cluster.waitForLeader(50)).to.equal(undefined);
  });

  long.it('stopping a cluster also stops paused nodes', async () => {
    const cluster = await start({ stage: 0 });
    const pid = cluster.node('n1').pid ?? 0;
    cluster.node('n1').pause();
    await cluster.stop();
    expect(isAlive(pid)).to.equal(false);
    expect(cluster.node('n1').exit).to.deep.equal({ status: 0, signal: null });
  });

  long.it('a node can be paused where the system has no SIGSTOP', async () => {
    const originalPlatform = Object.getOwnPropertyDescriptor(process, 'platform') as PropertyDescriptor;
    Object.defineProperty(process, 'platform', { ...originalPlatform, value: 'win32' });
    try {
      const cluster = await start({ stage: 0 });
      const node = cluster.node('n1');
      const isSilent = (timeout: number) =>
        node.request('{"op":"ping"}', timeout).then(
          () => false,
          () => true,
        );
      node.pause();
      await eventually('the node is paused', () => isSilent(300));
      const reply = node.request('{"op":"ping"}', 30_000);
      node.resume();
      expect(await reply).to.contain('"ok":true');
      node.pause();
      await node.stop();
      expect(node.exit).to.deep.equal({ status: 0, signal: null });
    } finally {
      Object.defineProperty(process, 'platform', originalPlatform);
    }
  });

  describe('at stage 2', () => {
    long.it('a link can be cut in one direction', async () => {
      const cluster = await start({ stage: 2, nodes: 3, hasSwitchboard: true });
      const [n1, n2, n3] = ['n1', 'n2', 'n3'].map(id => cluster.node(id)) as [
        NodeProcess,
        NodeProcess,
        NodeProcess,
      ];
      expect(await cluster.leader()).to.equal(n1);
      await set(n1, 'old');
      await eventually(
        'all nodes have the value',
        async () => (await value(n2)) === 'old' && (await value(n3)) === 'old',
      );
      cluster.cut('n1', 'n2');
      await set(n1, 'new', 500);
      await eventually('n3 has the new value', async () => (await value(n3)) === 'new');
      expect(await value(n2)).to.equal('old');
      cluster.heal();
      await eventually('n2 has the new value', async () => (await value(n2)) === 'new');
    });

    long.it('an invalid partition is rejected, and cuts no link', async () => {
      const cluster = await start({ stage: 2, nodes: 3, hasSwitchboard: true });
      expect(() => cluster.partition([['n1'], ['n4']])).to.throw('unknown node "n4"');
      expect(() => cluster.partition([['n1'], ['n1', 'n2']])).to.throw('n1 cannot be on two sides');
      expect(cluster.cuts).to.deep.equal([]);
    });
  });

  describe('with a data directory', () => {
    let data: string;

    /** These nodes hold elections, so a write needs the client, which follows a change of leader. */
    async function commit({ address }: NodeProcess, text: string): Promise<void> {
      const client = connect(address, { timeout: 45_000 });
      await client.set('/a', text).finally(() => client.close());
    }

    beforeEach(() => {
      data = mkdtempSync(join(tmpdir(), 'raftline-cluster-'));
    });

    afterEach(async () => {
      for (const cluster of started.splice(0)) await cluster.stop();
      rmSync(data, { recursive: true });
    });

    long.it('a cluster with a data directory keeps its data when every node is killed', async () => {
      const cluster = await start({ stage: 6, nodes: 3, data });
      await commit(cluster.node('n2'), 'kept');
      await Promise.all(cluster.nodes.map(node => node.kill()));
      await Promise.all(cluster.nodes.map(node => node.restart()));
      const reply = await requestOnce(
        cluster.node('n3').address,
        '{"op":"get","key":"/a","timeout":30000}',
        31_000,
      );
      expect(JSON.parse(reply).value).to.equal('kept');
      expect(existsSync(join(data, 'n3', 'node.json'))).to.equal(true);
    });

    long.it('a cluster commits a write while the process that started it is blocked', async () => {
      const cluster = await start({ stage: 6, nodes: 3, data });
      const args = ['set', '/a', '1', '--address', cluster.addresses.join(), '--timeout', '20s'];
      const { status, stderr } = spawnSync(process.execPath, [PROGRAM, ...args], { encoding: 'utf8' });
      expect(status, stderr).to.equal(0);
    });

    long.it('the larger side of a partition elects another leader', async () => {
      const cluster = await start({ stage: 6, nodes: 3, data, hasSwitchboard: true });
      const leader = await cluster.leader();
      await commit(leader, 'before');
      const status = async (id: string) =>
        JSON.parse(await requestOnce(cluster.node(id).address, 'status', 30_000));
      const others = cluster.ids.filter(id => id !== leader.id);
      cluster.partition([[leader.id], others]);
      await eventually('another leader is elected', async () => {
        const observedLeader = (await status(others[0] ?? '')).leader;
        return observedLeader !== null && observedLeader.id !== leader.id;
      });
      await commit(cluster.node(others[0] ?? ''), 'after');
      cluster.heal();
      await eventually('the old leader follows', async () => (await value(leader)) === 'after');
    });
  });
});
