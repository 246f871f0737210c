/** Bursts of requests, streams and connections on a small real heap that is full (see docs/design/memory.md). */

import type { ClientHttp2Session, IncomingHttpHeaders } from 'node:http2';
import { expect } from 'chai';
import { eventually } from '../../shared/cluster.ts';
import { full } from '../../shared/long.ts';
import { framed, openCall, replySize, stringFields } from '../../shared/small-heap-node.ts';
import { ProbedNode, TIMEOUT_MS } from './workloads/probed-node.ts';
import { isRefusal, sendCalls } from './workloads/senders.ts';
import { FIXTURE } from './workloads/workload.ts';

full.describe('a burst on a small heap', function () {
  this.timeout(3 * TIMEOUT_MS);
  let node: ProbedNode;

  beforeEach(async () => {
    node = new ProbedNode();
    await node.start({ largeValues: 0 });
  });
  afterEach(() => node.stop());

  it('a full node answers lines with hundreds of thousands of objects, whether or not they are valid', async () => {
    const removal = { op: 'remove', key: 'k', if: Array(128).fill({ mod: 0 }) };
    const valid = {
      op: 'txn',
      large: true,
      then: Array(24).fill({ op: 'txn', then: Array(128).fill(removal) }),
    };
    await node.accept(valid);
    await node.fillWithData('/unrelated/');
    const invalid = { op: 'txn', large: true, then: Array(1_300).fill(Array(1_000).fill({})) };
    for (const { error } of await Promise.all(
      [invalid, valid, valid, valid, valid].map(line => node.send(line)),
    ))
      expect(error?.code).to.be.oneOf([undefined, 'BUSY']);
    const names = Object.fromEntries(Array.from({ length: 360_000 }, (_, n) => [`_${n.toString(36)}`, 0]));
    expect((await node.send({ op: 'txn', large: true, ...names })).error).to.include({ code: 'BUSY' });
    // The first line of a connection may be the handshake of a peer.
    expect((await node.send({ ...invalid, op: 'peer' })).error).to.include({ code: 'BUSY' });
  });

  it('a full node keeps hundreds of thousands of tiny events for etcd watchers that do not read', async () => {
    const [connections, watchesEach] = [12, 500];
    await node.accept({ op: 'set', key: 'k', value: '' });
    await node.fillWithData('/unrelated/');
    await node.accept({ op: 'remove', prefix: '/unrelated/filler/1' });
    const create = framed(stringFields(stringFields('k').toString()));
    for (let count = 0; count < connections; count += 1)
      openCall(node.connectEtcd(0), '/etcdserverpb.Watch/Watch').write(
        Buffer.concat(Array(watchesEach).fill(create)),
      );
    const status = () => node.accept({ op: 'status' });
    await eventually(
      'the watches have started',
      async () => (await status()).watches > connections * watchesEach,
    );
    // Each connection takes up to 1 MiB of unread output.
    while ((await status()).memory.replies < connections * 1_000_000)
      await node.accept({ op: 'set', key: 'k', value: '' });
  });

  it('a full node answers repeated bursts of renewals on a hundred streams', async () => {
    await node.fillWithData('/unrelated/');
    const renewals = Array(1_024).fill({ ID: FIXTURE.lease });
    const send = () => sendCalls(node, 'etcdserverpb.Lease/LeaseKeepAlive', renewals, TIMEOUT_MS);
    // Whether a burst meets an incremental collection is a matter of timing.
    for (let round = 0; round < 4; round += 1) {
      const results = await Promise.all(Array.from({ length: 100 }, send));
      expect([...new Set(results.flat())].filter(result => !isRefusal(result))).to.eql(['ok']);
      node.closeConnections();
    }
  });

  for (const [name, requestAt] of [
    ['renewals', (id: number) => ({ op: 'renew', lease: FIXTURE.lease, id })],
    ['removals', (id: number) => ({ op: 'remove', key: 'absent', id })],
    ['help texts behind a read', (id: number) => (id === 0 ? { op: 'get', key: 'k' } : 'help')],
    ['errors behind a renewal', (id: number) => (id === 0 ? { op: 'renew', lease: FIXTURE.lease } : '{')],
  ] as const)
    it(`a full node survives 200 connections that each pipeline a thousand ${name}`, async () => {
      await node.fillWithData('/unrelated/');
      const requests = [...Array.from({ length: 1_000 }, (_, id) => requestAt(id)), { op: 'quit' }];
      const text = requests
        .map(line => `${typeof line === 'string' ? line : JSON.stringify(line)}\n`)
        .join('');
      const clients = await Promise.all(Array.from({ length: 200 }, () => node.connectLines()));
      for (const { socket } of clients) socket.removeAllListeners('data').resume().write(text);
      await Promise.all(clients.map(({ closed }) => closed));
      await node.accept({ op: 'status' });
    });

  it('a full node creates or rejects each of a burst of new watches on a hundred streams', async () => {
    await node.fillWithData('/unrelated/');
    const requests = Array(1_024).fill({ createRequest: { key: Buffer.from('k') } });
    const send = () => sendCalls(node, 'etcdserverpb.Watch/Watch', requests, TIMEOUT_MS);
    const results = (await Promise.all(Array.from({ length: 100 }, send))).flat();
    expect(results.length).to.equal(100 * requests.length);
    // About two thirds of them fit.
    expect([...new Set(results)]).to.have.members(['ok', 'etcdserver: too many requests']);
    await node.accept({ op: 'status' });
  });

  it('a full node survives if all the connections that fit make their first call at once', async () => {
    await node.fillWithData('/unrelated/');
    await node.fillWithMetadata();
    const sessions: ClientHttp2Session[] = [];
    while (!sessions.some(({ destroyed }) => destroyed)) {
      const batch = Array.from({ length: 100 }, () => node.connectEtcd());
      sessions.push(...batch);
      await Promise.all(
        batch.map(session => new Promise(done => session.once('remoteSettings', done).once('close', done))),
      );
    }
    const calls = sessions
      .filter(({ destroyed }) => !destroyed)
      .map(session => openCall(session, '/etcdserverpb.KV/Range').end(framed(stringFields('k'))));
    // Every call is answered, rejected or disconnected. None waits for the memory that the others hold.
    await Promise.all(calls.map(replySize));
    node.closeConnections();
    await node.accept({ op: 'status' });
  });

  it('a full node survives the removal of all keys while streams hold the memory that is reserved for it', async () => {
    await node.fillWithTinyKeys();
    const sessions = Array.from({ length: 200 }, () => node.connectEtcd());
    let isRejected = false;
    const onResponse = (headers: IncomingHttpHeaders) => {
      isRejected ||= headers['grpc-status'] !== undefined;
    };
    for (let round = 0; round < 50 && !isRejected; round += 1) {
      for (const session of sessions)
        openCall(session, '/v3electionpb.Election/Observe')
          .on('response', onResponse)
          .end(framed(stringFields('election')));
      await node.accept({ op: 'status' });
    }
    // A leader rejects the write if a measurement has already shown what the streams take.
    const { error } = await node.send({ op: 'remove', prefix: '/k/' });
    expect(error?.code).to.be.oneOf([undefined, 'NO_SPACE']);
    node.closeConnections();
    await eventually(
      'the streams have closed',
      async () => (await node.accept({ op: 'status' })).memory.calls < 100_000,
    );
    for (let count = 0; count < 2; count += 1) await node.liveBytes();
    await node.accept({ op: 'remove', prefix: '/k/' });
  });

  it('a full node answers a burst of pipelined reads on hundreds of connections', async () => {
    await node.fillWithData('/unrelated/');
    const clients = await Promise.all(Array.from({ length: 250 }, () => node.connectLines()));
    await node.accept({ op: 'status' });
    const reads = Array(1_024).fill({ op: 'get', key: 'k', timeout: TIMEOUT_MS });
    for (const client of clients) client.send(...reads);
    for (const client of clients) {
      const replies = await client.readReplies(reads.length, TIMEOUT_MS);
      expect(replies.find(({ error }) => error !== undefined && error.code !== 'BUSY')).to.equal(undefined);
    }
  });
});
