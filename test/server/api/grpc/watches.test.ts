import { once } from 'node:events';
import { type ClientReadableStream, type ServiceError, status } from '@grpc/grpc-js';
import { expect } from 'chai';
import { failureFromTrailers, type Message } from '../../../../src/wire/grpc.ts';
import { eventually } from '../../../shared/cluster.ts';
import { GrpcClient } from '../../../shared/grpc-client.ts';
import { long, slow } from '../../../shared/long.ts';
import { ANY_PORT, TestCluster } from '../../../shared/test-cluster.ts';

describe('watches over gRPC', function () {
  this.timeout(60_000);
  let client: GrpcClient;

  afterEach(() => client.close());
  const cluster = TestCluster.forEachTest({ nodes: 1, stage: 7, grpcListen: ANY_PORT, http: ANY_PORT });
  beforeEach(() => {
    client = new GrpcClient(cluster.node('n1').running?.grpcAddress ?? '');
  });

  const set = async (key: string, value: string) => (await client.call('Set', { key, value })).reply.mod;
  const watches = async () => (await client.call('Status')).reply.watches;

  function collect(stream: ClientReadableStream<Message>): {
    messages: Message[];
    closed: Promise<ServiceError>;
  } {
    const messages: Message[] = [];
    stream.on('data', message => messages.push(message));
    const failed = new Promise<ServiceError>(resolve => stream.on('error', resolve));
    return { messages, closed: failed };
  }

  const codeOf = ({ metadata }: ServiceError) => metadata.get('raftline-code')[0];

  slow.it('a watch confirms its creation, sends each revision, and can be cancelled', async () => {
    const stream = client.stream('Watch', { prefix: '/a/' });
    const { messages, closed } = collect(stream);
    await eventually('the watch has started', () => messages.length === 1);
    expect(messages[0]).to.include({ watch: 1 });
    const mod = await set('/a/b', 'é');
    await set('/c', '');
    await client.call('Remove', { key: '/a/b' });
    await eventually('all events have arrived', () => messages.length === 3);
    expect(messages[1]).to.deep.include({ rev: mod });
    expect(messages.flatMap(({ events = [] }) => events)).to.have.length(2);
    expect(await watches()).to.equal(1);
    stream.cancel();
    expect((await closed).code).to.equal(status.CANCELLED);
    await eventually('the watch is released', async () => (await watches()) === 0);
  });

  long.it('/metrics counts watches and backups over gRPC, like requests over the line protocol', async () => {
    const watch = collect(client.stream('Watch', { prefix: '/a/' }));
    await eventually('the watch has started', () => watch.messages.length === 1);
    await collect(client.stream('Watch', {})).closed;
    const backup = client.stream('Backup').resume();
    await once(backup, 'end');
    const metrics = await (await fetch(`http://${cluster.httpAddress('n1')}/metrics`)).text();
    for (const labels of ['op="watch",code="OK"', 'op="watch",code="BAD_REQUEST"', 'op="backup",code="OK"'])
      expect(metrics).to.include(`raftline_requests_total{${labels}} 1\n`);
  });

  slow.it('an invalid watch ends with the same error as over the line protocol', async () => {
    const { closed } = collect(client.stream('Watch', { prefix: '', from: 1_000_000 }));
    const error = await closed;
    expect(error.code).to.equal(status.OUT_OF_RANGE);
    expect(failureFromTrailers(error.details, name => error.metadata.get(name)[0]?.toString())).to.include({
      code: 'FUTURE_REV',
      definite: true,
    });
    const rejected = await collect(client.stream('Watch', {})).closed;
    expect(codeOf(rejected)).to.equal('BAD_REQUEST');
  });

  long.it('a watch can resume after a revision that exceeds the message limit of the client', async () => {
    const keys = Array.from({ length: 11 }, (_, number) => `/long/${number}`);
    for (const key of keys) await set(key, 'x'.repeat(400_000));
    const first = collect(client.stream('Watch', { prefix: '/long/', prev: true }));
    await eventually('the watch has started', () => first.messages.length === 1);
    const { rev = 0 } = (await client.call('Remove', { prefix: '/long/' })).reply as { rev?: number };
    expect((await first.closed).code).to.equal(status.RESOURCE_EXHAUSTED);
    const replayed = await collect(client.stream('Watch', { prefix: '/long/', prev: true, from: rev }))
      .closed;
    expect(codeOf(replayed)).to.equal('COMPACTED');
    expect(replayed.details).to.include('list again, then watch from its rev + 1');
    const next = collect(client.stream('Watch', { prefix: '/long/', prev: true, from: rev + 1 }));
    await set('/long/new', 'y');
    await eventually('the next revision arrives', () => next.messages.length > 1);
  });

  long.it(
    'a watch of a client that stops reading ends with SLOW_CONSUMER, and delays no other watch',
    async () => {
      const stream = client.stream('Watch', { prefix: '/slow/' });
      stream.on('error', () => {});
      await once(stream, 'data');
      stream.pause();
      const value = 'v'.repeat(500_000);
      const fastWatch = collect(client.stream('Watch', { prefix: '/slow/' }));
      await eventually('both watches have started', async () => (await watches()) === 2);
      let last = 0;
      // A paused reader still takes a few messages, and both the connection and the node buffer some more.
      for (let count = 0; count < 80; count += 1) last = await set(`/slow/${count}`, value);
      await eventually('the other watch has all events', () => fastWatch.messages.at(-1)?.rev === last);
      await eventually('the slow one is closed', async () => (await watches()) === 1);
      const slowWatch = collect(stream);
      stream.resume();
      const error = await slowWatch.closed;
      expect(codeOf(error)).to.equal('SLOW_CONSUMER');
      const failure = failureFromTrailers(error.details, name => error.metadata.get(name)[0]?.toString());
      const received = slowWatch.messages.filter(({ events }) => events !== undefined);
      expect(failure?.resume).to.equal(Number(received.at(-1)?.rev) + 1);
    },
  );

  slow.it('WatchCluster sends the leader and the members', async () => {
    const { messages } = collect(client.stream('WatchCluster'));
    await eventually('the cluster state arrives', () => messages.length >= 2);
    const [leader, members] = (messages[1]?.events ?? []) as Message[];
    expect(leader).to.have.nested.property('leader.id', 'n1');
    expect(members).to.have.nested.property('members.members').with.length(1);
  });

  it('when the node stops, a watch ends with the revision at which to resume', async () => {
    const { messages, closed } = collect(client.stream('Watch', { prefix: '' }));
    await eventually('the watch has started', () => messages.length === 1);
    const mod = await set('/a', '1');
    await eventually('the closing message arrives', () => messages.length === 2);
    const [error] = await Promise.all([closed, cluster.stop('n1')]);
    expect(codeOf(error), error.message).to.equal('SHUTTING_DOWN');
    const failure = failureFromTrailers(error.details, name => error.metadata.get(name)[0]?.toString());
    expect(failure).to.include({ resume: mod + 1, retry: true });
  });
});
