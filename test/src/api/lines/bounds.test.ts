import { setTimeout as pause } from 'node:timers/promises';
import { expect } from 'chai';
import { LineClient } from '../../../../tools/shared/line-client.ts';
import { eventually } from '../../../shared/cluster.ts';
import { MEBIBYTE } from '../../../shared/hostile/target.ts';
import { long } from '../../../shared/long.ts';
import { type ForkedNode, forkNode, type TestOptions } from '../../../shared/nodes.ts';
import { skip } from '../../../shared/skip.ts';

describe('the memory and connection limits of a server', function () {
  this.timeout(30_000);
  let node: ForkedNode | undefined;
  const clients: LineClient[] = [];

  async function start(options: TestOptions, descriptors?: number): Promise<ForkedNode> {
    node = await forkNode(0, options, descriptors);
    return node;
  }

  async function connect(): Promise<LineClient> {
    const client = await LineClient.connect(node?.address ?? '');
    clients.push(client);
    return client;
  }

  afterEach(async () => {
    await Promise.all(clients.splice(0).map(client => client.close()));
    await node?.kill();
  });

  long.it(
    'partial lines share a memory budget: a client that exceeds it gets BUSY, but short lines are accepted',
    async () => {
      await start({ maxReceivedBytes: 16 * MEBIBYTE });
      const partialLine = `{"op":"ping","id":1${' '.repeat(MEBIBYTE - 1_000)}`;
      const holders: LineClient[] = [];
      for (let n = 0; n < 40; n += 1) {
        const client = await connect();
        client.sendBytes(partialLine);
        holders.push(client);
      }
      const isClosed = (client: LineClient) => client.socket.readableEnded;
      // Only sixteen partial lines fit in the budget, so the other 24 connections are closed.
      await eventually(
        'connections beyond the budget are closed',
        () => holders.filter(isClosed).length >= 24,
      );
      const other = await connect();
      await other.request('ping');
      await pause(50);
      for (const client of holders.filter(isClosed)) {
        const reply = await client.readReply();
        expect(reply.id).to.equal(null);
        expect(reply.error).to.include({ code: 'BUSY', definite: true, retry: true });
      }
      const stillOpen = holders.filter(client => !isClosed(client));
      expect(stillOpen.length).to.be.within(8, 16);
      expect((await node?.usage())?.rss).to.be.lessThan(160 * MEBIBYTE);

      for (let n = 0; n < 100; n += 1) {
        other.sendBytes('{"op":"ping",');
        await new Promise(resolve => setImmediate(resolve));
        other.sendBytes(`"id":${n}}\n`);
        expect((await other.readReply()).id).to.equal(n);
      }
      for (const client of stillOpen) {
        client.sendBytes('}\n');
        expect((await client.readReply()).id).to.equal(1);
      }
      // Their share of the budget is free again.
      const lateClient = await connect();
      lateClient.sendBytes(`${partialLine}}\n`);
      expect((await lateClient.readReply()).id).to.equal(1);
    },
  );

  long.it('a connection that closes in the middle of a line frees its share of the budget', async () => {
    await start({ maxReceivedBytes: 2 * MEBIBYTE });
    for (let n = 0; n < 10; n += 1) {
      const client = await connect();
      client.sendBytes(' '.repeat(MEBIBYTE - 1));
      await eventually('the partial line is sent', () => client.socket.writableLength === 0);
      const otherClient = await connect();
      await otherClient.request('ping');
      client.reset();
      await eventually(
        'the connection is released',
        async () => (await otherClient.request('status')).connections === 1,
      );
      await otherClient.close();
    }
    const client = await connect();
    client.sendBytes(`${' '.repeat(MEBIBYTE - 20)}ping\n`);
    expect((await client.readReply()).pong).to.equal(true);
  });

  long.it(
    'when unsent replies exceed their limit, the longest-stalled clients are disconnected',
    async () => {
      await start({ maxUnsentChars: 4 * MEBIBYTE });
      const reader = await connect();
      const value = 'v'.repeat(500_000);
      reader.send({ op: 'set', key: '/1', value }, { op: 'set', key: '/2', value });
      await reader.readReplies(2);
      const page = { op: 'list', values: true };
      const nonReaders: LineClient[] = [];
      for (let n = 0; n < 20; n += 1) {
        const client = await connect();
        client.socket.pause();
        client.send(...Array.from({ length: 20 }, () => page));
        nonReaders.push(client);
        // A client that reads gets every reply, however many others do not.
        expect((await reader.request(page)).entries).to.have.length(2);
      }
      const connections = async () => (await reader.request('status')).connections;
      await eventually('connections beyond the limit are closed', async () => (await connections()) <= 6);
      expect((await node?.usage())?.rss).to.be.lessThan(192 * MEBIBYTE);

      const last = nonReaders.at(-1);
      last?.socket.resume();
      for (const reply of (await last?.readReplies(20)) ?? []) expect(reply.ok).to.equal(true);
      const first = nonReaders.at(0);
      first?.socket.resume();
      await first?.waitForClose();
      for (const client of nonReaders) client.socket.destroy();
      await eventually('all connections are released', async () => (await connections()) === 1);
      // Their share of the budget is free again, so replies that total four times the budget get through.
      for (let n = 0; n < 16; n += 1) expect((await reader.request(page)).ok).to.equal(true);
    },
  );

  it('a connection beyond the limit gets BUSY, but may still request status', async () => {
    await start({ maxConnections: 3 });
    const clients = [await connect(), await connect(), await connect()];
    for (const client of clients) await client.request('ping');
    for (const op of ['status', 'hello', 'help', 'ping']) {
      expect((await (await connect()).request({ op })).ok, op).to.equal(true);
    }
    const fourth = await connect();
    fourth.send({ op: 'set', key: '/a', value: '1' });
    const idleClient = await connect();
    for (const client of [fourth, idleClient]) {
      const errors = (await client.readUntilClosed()).map(line => JSON.parse(line).error);
      expect(errors).to.have.length(1);
      expect(errors[0]).to.include({ code: 'BUSY', definite: true, retry: true, connections: 3 });
      expect(errors[0].message).to.include('use another node');
    }
    await clients[0]?.close();
    const isOpen = async () => (await clients[1]?.request('status'))?.connections === 2;
    await eventually('a connection slot is free', isOpen);
    expect((await (await connect()).request('ping')).pong).to.equal(true);
  });

  long.it('a server at its connection limit answers status, however many idle clients connect', async () => {
    await start({ maxConnections: 3 });
    const idle = await Promise.all(Array.from({ length: 100 }, connect));
    expect((await (await connect()).request('status')).ok).to.equal(true);
    const overLimit = idle.slice(3, 50);
    for (const client of overLimit) {
      expect((await client.readUntilClosed()).map(line => JSON.parse(line).error.code)).to.deep.equal([
        'BUSY',
      ]);
    }
  });

  long.it('64 file descriptors stay reserved for files, however many clients connect', async function () {
    if (process.platform !== 'linux') skip(this, 'needs Linux'); // only Linux reports the free descriptors
    const node = await start({}, 256);
    const rejected = new Set<LineClient>();
    for (let n = 0; n < 300; n += 1) {
      const client = await connect();
      client.socket.on('close', () => rejected.add(client));
    }
    await eventually('some connections are rejected', () => rejected.size >= 300 - 192);
    expect(rejected.size).to.be.lessThan(300 - 128);
    expect(await node.openFiles(64)).to.equal(64);
    const open = clients.find(client => !rejected.has(client));
    expect((await open?.request('ping'))?.pong).to.equal(true);
  });
});
