import { setTimeout as pause } from 'node:timers/promises';
import { expect } from 'chai';
import { LineClient } from '../../../../tools/shared/line-client.ts';
import { mutatedLine } from '../../../../tools/shared/mutated-lines.ts';
import { withSeed } from '../../../../tools/shared/random.ts';
import { eventually } from '../../../shared/cluster.ts';
import { long } from '../../../shared/long.ts';
import { type ForkedNode, forkNode, type TestOptions } from '../../../shared/nodes.ts';
import { skipWithoutProc } from '../../../shared/skip.ts';
import { connectorTo, fillPage, LIST_PAGE, MEBIBYTE, REJECTION_CODES } from './line-helpers.ts';

const IDLE_CONNECTIONS = 2_000;
const LINE_COUNT = 20_000;
const BATCH_SIZE = 50;

long.describe('the memory and file descriptors of a real process under hostile input', function () {
  this.timeout(120_000);
  let node: ForkedNode;
  const connect = connectorTo(() => node.address);

  async function start(options: TestOptions = {}, descriptors?: number): Promise<void> {
    node = await forkNode(0, options, descriptors);
  }

  afterEach('is alive, and serves a new client', async () => {
    if (node?.isAlive !== true) {
      expect(this.ctx.currentTest?.pending, 'the node has exited').to.equal(true);
      return;
    }
    const reply = await LineClient.request(node.address, 'ping').finally(() => node.kill());
    expect(reply).to.include({ pong: true });
  });

  it('an unterminated line uses bounded memory, and closes the connection with LINE_TOO_LONG', async () => {
    await start();
    const before = await node.usage();
    const client = await connect({ halfOpen: true });
    const chunk = Buffer.alloc(65_536, 'x');
    let isOpen = true;
    client.socket.on('close', () => {
      isOpen = false;
    });
    for (let sentBytes = 0; isOpen; sentBytes += chunk.length) {
      if (!client.socket.write(chunk)) await Promise.race([drained(client.socket), client.waitForClose()]);
      if (sentBytes > 10 * MEBIBYTE) await pause(5);
    }
    const reply = await client.readReply();
    expect(reply.error).to.include({ code: 'LINE_TOO_LONG', limit: MEBIBYTE });
    expect((await node.usage()).rss - before.rss).to.be.lessThan(64 * MEBIBYTE);
  });

  it(`a node replies to ${LINE_COUNT} mutated lines, and serves another client meanwhile`, () =>
    withSeed(async random => {
      await start();
      const before = await node.usage();
      const bystander = await connect();
      let client = await connect();
      const outcomeCounts = new Map<string, number>();
      for (let sent = 0; sent < LINE_COUNT; sent += BATCH_SIZE) {
        const batch = Array.from({ length: BATCH_SIZE }, () => mutatedLine(random));
        const marker = `mark ${sent}`;
        client.sendBytes(Buffer.concat([...batch, Buffer.from(`{"op":"ping","id":"${marker}"}\n`)]));
        const isOpen = await readBatch(client, marker, outcomeCounts);
        if (!isOpen) {
          await client.close();
          client = await connect();
        }
        if (sent % 1_000 === 0) expect((await bystander.request('ping')).ok).to.equal(true);
      }
      // The mutations must be neither so light that all lines are valid, nor so heavy that none is.
      for (const outcome of ['ok', 'BAD_JSON', 'BAD_REQUEST', 'UNKNOWN_OP', 'BAD_ENCODING']) {
        expect(outcomeCounts.get(outcome), outcome).to.be.greaterThan(10);
      }
      const after = await node.usage();
      expect(after.heap - before.heap, 'growth of the heap').to.be.lessThan(32 * MEBIBYTE);
    }));

  it('a node stops reading from a client that does not read its replies, and buffers little for it', async () => {
    await start();
    const bystander = await connect();
    await fillPage(bystander);
    const before = await node.usage();
    const nonReader = await connect();
    nonReader.socket.pause();
    nonReader.sendBytes(LIST_PAGE.repeat(200_000));
    await waitForBackpressure(nonReader);
    expect(nonReader.socket.writableLength, 'requests that the node has not taken').to.be.greaterThan(0);
    const after = await node.usage();
    expect(after.rss - before.rss).to.be.lessThan(96 * MEBIBYTE);
    expect((await bystander.request('ping')).pong).to.equal(true);
    nonReader.socket.resume();
    const line = await nonReader.readLine();
    expect(JSON.parse(line).entries).to.have.length(2);
    nonReader.reset();
  });

  it(`a node serves other clients alongside ${IDLE_CONNECTIONS} idle connections`, async () => {
    await start();
    const bystander = await connect();
    const { connections } = await bystander.request('status');
    const before = await node.usage();
    const idle: LineClient[] = [];
    while (idle.length < IDLE_CONNECTIONS) {
      idle.push(...(await Promise.all(Array.from({ length: 100 }, () => connect()))));
    }
    await eventually('all connections are accepted', async () => {
      return (await bystander.request('status')).connections === connections + IDLE_CONNECTIONS;
    });
    const after = await node.usage();
    expect((after.rss - before.rss) / IDLE_CONNECTIONS, 'bytes each').to.be.lessThan(64 * 1_024);
    expect((await bystander.request({ op: 'set', key: '/beside', value: 'them' })).ok).to.equal(true);
    for (const client of idle) client.socket.destroy();
    const isCleanedUp = async () => (await bystander.request('status')).connections === connections;
    await eventually('all connections are released', isCleanedUp);
  });

  it('a client that sends requests without a pause does not delay others', async () => {
    await start();
    const bystander = await connect();
    const floodingClient = await connect();
    floodingClient.socket.resume();
    floodingClient.socket.removeAllListeners('data');
    const sets = '{"op":"set","key":"/greedy","value":"x"}\n'.repeat(2_000);
    const fillSocket = () => {
      while (floodingClient.socket.write(sets));
    };
    floodingClient.socket.on('drain', fillSocket);
    fillSocket();
    for (let round = 0; round < 50; round += 1) expect((await bystander.request('ping')).pong).to.equal(true);
    floodingClient.reset();
  });

  it('partial lines share a memory budget: a client that exceeds it gets BUSY, but short lines are accepted', async () => {
    await start({ accountLimits: { requests: 16 * MEBIBYTE } });
    const before = await node.usage();
    const partialLine = `{"op":"ping","id":1${' '.repeat(MEBIBYTE - 1_000)}`;
    const holders: LineClient[] = [];
    for (let n = 0; n < 40; n += 1) {
      const client = await connect();
      client.sendBytes(partialLine);
      holders.push(client);
    }
    const isClosed = (client: LineClient) => client.socket.readableEnded;
    // Only sixteen partial lines fit in the budget, so the other 24 connections are closed.
    await eventually('connections beyond the budget are closed', () => holders.filter(isClosed).length >= 24);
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
    expect((await node.usage()).rss - before.rss).to.be.lessThan(72 * MEBIBYTE);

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
  });

  it('when unsent replies exceed their limit, the longest-stalled clients are disconnected', async () => {
    await start({ accountLimits: { replies: 4 * MEBIBYTE } });
    const before = await node.usage();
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
    expect((await node.usage()).rss - before.rss).to.be.lessThan(104 * MEBIBYTE);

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
  });

  it('64 file descriptors stay reserved for files, however many clients connect', async function () {
    skipWithoutProc(this); // only /proc reports the free descriptors
    await start({}, 256);
    const clients: LineClient[] = [];
    const rejected = new Set<LineClient>();
    for (let n = 0; n < 300; n += 1) {
      const client = await connect();
      clients.push(client);
      client.socket.on('close', () => rejected.add(client));
    }
    await eventually('some connections are rejected', () => rejected.size >= 300 - 192);
    expect(rejected.size).to.be.lessThan(300 - 128);
    expect(await node.openFiles(64)).to.equal(64);
    const open = clients.find(client => !rejected.has(client));
    expect((await open?.request('ping'))?.pong).to.equal(true);
    expect((await (await connect()).request('status')).notice).to.match(/connection limit .*ulimit -n/);
  });
});

function drained(socket: { once(event: 'drain', listener: () => void): unknown }): Promise<void> {
  return new Promise(resolve => socket.once('drain', resolve));
}

/** Waits until the node has stopped reading from a client, and all buffers between them are full. */
async function waitForBackpressure(client: LineClient): Promise<void> {
  let last = -1;
  let unchangedPolls = 0;
  await eventually('the node stops reading', async () => {
    const sent = client.socket.bytesWritten - client.socket.writableLength;
    unchangedPolls = sent === last ? unchangedPolls + 1 : 0;
    last = sent;
    if (unchangedPolls > 0) await pause(50);
    return unchangedPolls >= 6;
  });
}

/** Reads replies up to the marker. Returns false if the node closed the connection, as it does on invalid UTF-8. */
async function readBatch(
  client: LineClient,
  marker: string,
  outcomeCounts: Map<string, number>,
): Promise<boolean> {
  const count = (outcome: string) => outcomeCounts.set(outcome, (outcomeCounts.get(outcome) ?? 0) + 1);
  for (let isClosing = false; ;) {
    let line: string;
    try {
      line = await client.readLine();
    } catch (error) {
      if (client.socket.destroyed) return false;
      throw error;
    }
    expect(isClosing, 'a reply behind the last one').to.equal(false);
    const reply = JSON.parse(line);
    expect(reply.ok, line).to.be.a('boolean');
    if (reply.id === marker) return true;
    count(reply.ok ? 'ok' : reply.error.code);
    if (!reply.ok) expect(reply.error.code, line).to.be.oneOf([...REJECTION_CODES, 'BAD_ENCODING']);
    isClosing = reply.error?.code === 'BAD_ENCODING';
  }
}
