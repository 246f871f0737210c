import { setTimeout as pause } from 'node:timers/promises';
import { expect } from 'chai';
import type { LineClient } from '../../../tools/shared/line-client.ts';
import { eventually } from '../cluster.ts';
import { long } from '../long.ts';
import { MEBIBYTE, type Target } from './target.ts';

const IDLE_CONNECTIONS = 2_000;

/** Clients that use too many resources. */
export function loadTests({ node, connect }: Target): void {
  /** Writes two keys below `/heavy/` whose values fill a page of `list`. */
  async function fillPage(client: LineClient): Promise<void> {
    const value = 'v'.repeat(500_000);
    client.send({ op: 'set', key: '/heavy/1', value }, { op: 'set', key: '/heavy/2', value });
    for (const reply of await client.readReplies(2)) expect(reply.ok).to.equal(true);
  }

  it('a node stops reading from a client that does not read its replies, and buffers little for it', async () => {
    const bystander = await connect();
    await fillPage(bystander);
    const before = await node().usage();
    const nonReader = await connect();
    nonReader.socket.pause();
    const request = '{"op":"list","prefix":"/heavy/","values":true}\n';
    nonReader.sendBytes(request.repeat(200_000));
    await waitForBackpressure(nonReader);
    expect(nonReader.socket.writableLength, 'requests that the node has not taken').to.be.greaterThan(0);
    const after = await node().usage();
    expect(after.rss - before.rss).to.be.lessThan(96 * MEBIBYTE);
    expect((await bystander.request('ping')).pong).to.equal(true);
    nonReader.socket.resume();
    const line = await nonReader.readLine();
    expect(JSON.parse(line).entries).to.have.length(2);
    nonReader.reset();
  });

  it('a node stops processing the queued requests of a disconnected client', async () => {
    const bystander = await connect();
    await fillPage(bystander);
    const disconnecting = await connect();
    disconnecting.sendBytes('{"op":"list","prefix":"/heavy/","values":true}\n'.repeat(1_300));
    await new Promise(resolve => disconnecting.socket.once('data', resolve));
    disconnecting.reset();
    await eventually(
      'the connection is released',
      async () => (await bystander.request('status')).connections === 1,
    );
    const { cpu } = await node().usage();
    await pause(500);
    expect((await node().usage()).cpu - cpu, 'milliseconds of work').to.be.lessThan(150);
  });

  long.it('a connection that is reset during a reply is cleaned up', async () => {
    const bystander = await connect();
    await fillPage(bystander);
    const { connections } = await bystander.request('status');
    for (let round = 0; round < 20; round += 1) {
      const client = await connect();
      client.sendBytes('{"op":"list","prefix":"/heavy/","values":true}\n'.repeat(20));
      await new Promise(resolve => client.socket.once('data', resolve));
      client.reset();
    }
    const isCleanedUp = async () => (await bystander.request('status')).connections === connections;
    await eventually('every broken connection is released', isCleanedUp);
  });

  long.it(`a node serves other clients alongside ${IDLE_CONNECTIONS} idle connections`, async () => {
    const bystander = await connect();
    const { connections } = await bystander.request('status');
    const before = await node().usage();
    const idle: LineClient[] = [];
    while (idle.length < IDLE_CONNECTIONS) {
      idle.push(...(await Promise.all(Array.from({ length: 100 }, () => connect()))));
    }
    await eventually('all connections are accepted', async () => {
      return (await bystander.request('status')).connections === connections + IDLE_CONNECTIONS;
    });
    const after = await node().usage();
    expect((after.rss - before.rss) / IDLE_CONNECTIONS, 'bytes each').to.be.lessThan(64 * 1_024);
    expect((await bystander.request({ op: 'set', key: '/beside', value: 'them' })).ok).to.equal(true);
    for (const client of idle) client.socket.destroy();
    const isCleanedUp = async () => (await bystander.request('status')).connections === connections;
    await eventually('all connections are released', isCleanedUp);
  });

  long.it('a client that sends requests without a pause does not delay others', async () => {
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
