import { expect } from 'chai';
import { type Client, connect } from '../../../client/client.ts';
import { type ClientContext, contextsByClient } from '../../../client/context/context.ts';
import { View } from '../../../client/views/view.ts';
import type { ErrorCode } from '../../../src/wire/errors.ts';
import { eventually } from '../../shared/cluster.ts';
import { clientAs, logIn } from '../../shared/features.ts';
import { long } from '../../shared/long.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { closeAfterEach } from '../closing.ts';
import { outcomeOf } from '../outcome.ts';
import { entry, ScriptedContext } from '../scripted-context.ts';

/** Follows prefixes, and returns what was published: each revision, followed by all values. */
function record(view: View, prefixes: readonly string[]): string[] {
  const published: string[] = [];
  const { entries } = view.follow(prefixes);
  view.onChange(() => {
    const values = entries.flatMap(map => [...map.values()].map(({ value }) => value));
    published.push([view.rev, ...values].join(' '));
  });
  return published;
}

describe(
  'the merging of a view',
  simulated(() => {
    let context: ScriptedContext;
    beforeEach(() => {
      context = new ScriptedContext();
    });
    afterEach(() => context.close());

    const set = (key: string, value: string) => ({ type: 'set', ...entry(key, value) });
    const list = (rev: number, key: string, value: string, next: string | null = null) =>
      context.answer('list', { rev, entries: [entry(key, value)], next });
    const streamOf = (prefix: string) =>
      context.streams.findLast(({ fields }) => fields.prefix === prefix) as ScriptedContext['stream'];

    async function startAtRevision5() {
      const view = new View(context, { subject: 'test' });
      const published = record(view, ['/a/', '/b/']);
      await list(5, '/a/k', 'a5');
      await list(5, '/b/k', 'b5');
      for (const stream of context.streams) await stream.accept(5);
      return { view, published, a: streamOf('/a/'), b: streamOf('/b/') };
    }

    it('a view starts with one read and one watch for each prefix', async () => {
      const { view, published } = await startAtRevision5();
      await advance(1_000);
      expect([published, view.isCurrent, context.ops]).to.deep.equal([['5 a5 b5'], true, []]);
      expect(context.streams.map(({ progressRequests }) => progressRequests.length)).to.deep.equal([0, 0]);
    });

    it('revisions are published one by one, each once every watch has reached it', async () => {
      const { published, a, b } = await startAtRevision5();
      await a.push(6, [set('/a/k', 'a6')]);
      await a.push(7, [set('/a/k', 'a7')]);
      await a.push(9, [set('/a/k', 'a9')]);
      await advance(1);
      expect([published, b.progressRequests.length]).to.deep.equal([['5 a5 b5'], 1]);
      await b.push(7, [set('/b/k', 'b7')]);
      expect(published).to.deep.equal(['5 a5 b5', '6 a6 b5', '7 a7 b7']);
      await b.push(12);
      expect(published.slice(3)).to.deep.equal(['9 a9 b7']);
    });

    it('a watch whose node cannot report progress is resumed instead, and the view stays current', async () => {
      const { view, published, a, b } = await startAtRevision5();
      await a.push(6, [set('/a/k', 'a6')]);
      await advance(1);
      b.progressRequests[0]?.();
      await advance(1);
      expect([b.isClosed, streamOf('/b/').fields.from, view.isCurrent]).to.deep.equal([true, 6, true]);
      await streamOf('/b/').accept(6);
      await streamOf('/b/').push(6);
      expect(published).to.deep.equal(['5 a5 b5', '6 a6 b5']);
    });

    it('a node that is behind is asked for progress again, after a pause', async () => {
      const { a, b } = await startAtRevision5();
      await a.push(6, [set('/a/k', 'a6')]);
      await advance(1);
      await b.push(5);
      await advance(10);
      expect(b.progressRequests).to.have.length(1);
      await advance(100);
      expect(b.progressRequests).to.have.length(2);
    });

    it('a watch that has caught up stays current when progress reports a slower watch of its connection', async () => {
      const { view, a, b } = await startAtRevision5();
      await a.push(9);
      await b.push(9);
      await b.push(7, undefined, { behind: true });
      expect(view.isCurrent).to.equal(true);
      await b.push(9, undefined, { behind: true });
      expect(view.isCurrent).to.equal(false);
    });

    it('pages of different revisions are published only when the watch has replayed the difference', async () => {
      const published = record(new View(context, { subject: 'test' }), ['/a/']);
      await list(5, '/a/1', 'old', '/a/1');
      await list(7, '/a/2', 'new');
      await context.stream.accept(7);
      expect(published).to.deep.equal([]);
      await context.stream.push(7, [set('/a/1', 'new'), set('/a/2', 'new')]);
      expect(published).to.deep.equal(['7 new new']);
    });

    it('a prefix that is read again after a compaction waits for the others', async () => {
      const { view, published, a, b } = await startAtRevision5();
      await a.end('COMPACTED');
      await list(20, '/a/k', 'a20');
      await b.push(10, [set('/b/k', 'b10')]);
      expect([published, view.isCurrent]).to.deep.equal([['5 a5 b5'], false]);
      await b.push(20, [set('/b/k', 'b20')]);
      expect([published, view.isCurrent]).to.deep.equal([['5 a5 b5', '20 a20 b20'], true]);
    });

    it('when the cluster is replaced, a revision of the old one that was waiting is dropped', async () => {
      const { published, a } = await startAtRevision5();
      await a.push(6, [set('/a/k', 'a6')]);
      await context.replaceCluster();
      await list(2, '/a/k', 'a2');
      expect(published).to.deep.equal(['5 a5 b5']);
      await list(2, '/b/k', 'b2');
      expect(published).to.deep.equal(['5 a5 b5', '2 a2 b2']);
    });

    it('if the store is found at an earlier revision, all prefixes are read again', async () => {
      const { published, a } = await startAtRevision5();
      await a.end('COMPACTED');
      await list(3, '/a/k', 'a3');
      await list(3, '/a/k', 'a3');
      await list(3, '/b/k', 'b3');
      expect(published).to.deep.equal(['5 a5 b5', '3 a3 b3']);
    });

    it('a view that is read once watches only a prefix that it has read at an earlier revision', async () => {
      const published = record(new View(context, { subject: 'test', isLive: false }), ['/a/', '/b/']);
      await list(5, '/a/k', 'a5');
      await list(6, '/b/k', 'b6');
      await context.stream.accept(6);
      await context.stream.push(6, [set('/a/k', 'a6')]);
      await context.close();
      expect(published).to.deep.equal(['6 a6 b6']);
      expect(context.streams.map(({ fields, isClosed }) => [fields.prefix, isClosed])).to.deep.equal([
        ['/a/', true],
      ]);
    });

    /** A watch reports its second failure in a row. */
    async function refuseWatch(prefix: string, code: ErrorCode = 'LIMIT_REACHED'): Promise<void> {
      for (let attempt = 0; attempt < 2; attempt += 1)
        await streamOf(prefix).end(code, { resource: 'watches' });
    }

    for (const code of ['LIMIT_REACHED', 'BUSY'] as const)
      it(`if its watches get ${code}, a view starts by reading all prefixes again until they agree`, async () => {
        context.failFast = true;
        const published = record(new View(context, { subject: 'test', isLive: false }), ['/a/', '/b/']);
        await list(5, '/a/k', 'a5');
        await list(6, '/b/k', 'b6');
        await refuseWatch('/a/', code);
        await advance(100);
        await list(7, '/a/k', 'a7');
        await refuseWatch('/b/', code);
        await advance(100);
        for (const key of ['/a/k', '/b/k']) await list(8, key, 'new');
        expect(published).to.deep.equal(['8 new new']);
      });

    it('a client that fails fast gives up if it has no watch, and its pages never agree', async () => {
      context.failFast = true;
      const view = new View(context, { subject: 'test' });
      const ready = outcomeOf(view.follow(['/a/']).ready);
      for (let rev = 1; rev < 100 && view.failure === undefined; rev += 2) {
        await list(rev, '/a/1', 'old', '/a/1');
        await list(rev + 1, '/a/2', 'new');
        if (rev === 1) await refuseWatch('/a/');
        await advance(1_000);
      }
      expect(view.failure).to.include({ code: 'LIMIT_REACHED' });
      expect([ready.state, context.ops]).to.deep.equal(['rejected', []]);
    });

    it('a reader that needs another prefix is not answered before that one is loaded', async () => {
      const { view } = await startAtRevision5();
      const loaded = outcomeOf(view.load(entriesOf => ['/a/', '/c/'].map(prefix => entriesOf({ prefix }))));
      await advance(1);
      expect(loaded.state).to.equal('pending');
      await list(5, '/c/k', 'c5');
      await advance(1);
      expect(loaded.state).to.equal('resolved');
    });

    it('a denial ends when the reader stops using the denied prefix', async () => {
      const view = new View(context, { subject: 'test', onWarning: () => {} });
      view.follow(['/a/', '/b/']);
      await list(5, '/a/k', 'a5');
      await list(5, '/b/k', 'b5');
      for (const stream of context.streams) await stream.accept(5);
      await streamOf('/b/').end('DENIED');
      expect(view.denial).to.include({ code: 'DENIED' });
      await view.load(entriesOf => entriesOf({ prefix: '/a/' }));
      expect(view.denial).to.equal(undefined);
    });

    it('a client that fails fast gives up if its first read gets BUSY, which is no refused watch', async () => {
      context.failFast = true;
      const view = new View(context, { subject: 'test' });
      view.follow(['/a/']);
      await context.refuse('list', 'BUSY');
      await advance(1);
      expect(view.failure).to.include({ code: 'BUSY' });
    });

    it('a refused watch does not interrupt the first read of another prefix', async () => {
      const published = record(new View(context, { subject: 'test' }), ['/a/', '/b/']);
      await list(5, '/a/k', 'a5');
      await refuseWatch('/a/');
      await list(5, '/b/k', 'b5');
      expect(published).to.deep.equal(['5 a5 b5']);
    });

    it('a prefix without a watch is read again when another has changed, which keeps its watch', async () => {
      const published = record(new View(context, { subject: 'test' }), ['/a/', '/b/']);
      await list(5, '/a/k', 'a5');
      await list(5, '/b/k', 'b5');
      const a = streamOf('/a/');
      await a.accept(5);
      await refuseWatch('/b/');
      await advance(100);
      expect(context.ops).to.deep.equal([]);
      await a.push(6, [set('/a/k', 'a6')]);
      await advance(100);
      await list(7, '/b/k', 'b7');
      expect(published).to.deep.equal(['5 a5 b5']);
      await a.push(7, [set('/a/k', 'a7')]);
      expect([published, a.isClosed]).to.deep.equal([['5 a5 b5', '7 a7 b7'], false]);
    });

    it('a prefix that keeps changing does not starve one without a watch', async () => {
      const published = record(new View(context, { subject: 'test' }), ['/a/', '/b/', '/c/']);
      for (const name of ['a', 'b', 'c']) await list(5, `/${name}/k`, `${name}5`);
      const [a, c] = [streamOf('/a/'), streamOf('/c/')];
      for (const stream of [a, c]) await stream.accept(5);
      await refuseWatch('/b/');
      for (const rev of [6, 8]) await a.push(rev, [set('/a/k', `a${rev}`)]);
      await advance(100);
      await c.push(6);
      await list(7, '/b/k', 'b7');
      await c.push(8);
      expect(published).to.deep.equal(['5 a5 b5 c5', '7 a6 b7 c5']);
    });
  }),
);

/** Writes to two prefixes together, and to one alone, while a view of both follows. */
async function expectEveryRevision(writer: Client, reader: Client): Promise<void> {
  const view = new View(contextsByClient.get(reader) as ClientContext, { subject: 'test' });
  const published = record(view, ['/a/', '/b/']);
  await eventually('the view is loaded', () => published.length === 1);
  const expected = [...published];
  for (let round = 0; round < 3; round += 1) {
    const writes = ['/a/k', '/b/k'].map(key => ({ op: 'set' as const, key, value: `both${round}` }));
    expected.push(`${(await writer.txn({ then: writes })).rev} both${round} both${round}`);
    expected.push(`${(await writer.set('/a/k', 'alone')).rev} alone both${round}`);
  }
  await eventually('the view has caught up', () => published.length >= expected.length);
  expect(published).to.deep.equal(expected);
}

describe(
  'a view of a cluster',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });

    it('a view needs only the permission to read its prefixes, also in a namespace', async () => {
      const root = await logIn(cluster, { read: ['/shop/a/', '/shop/b/'] });
      await expectEveryRevision(root.namespace('/shop/'), clientAs(cluster, 'app').namespace('/shop/'));
    });

    it('a change of one prefix does not wait for the periodic progress of the others', async () => {
      const settings = cluster.client().settings(['/a/', '/b/', '/c/'], { size: 0 });
      await settings.$ready;
      await advance(100);
      await cluster.client().set('/b/size', '1');
      await advance(100);
      expect(settings.size).to.equal(1);
    });
  }),
);

long.describe('a view over gRPC, which has no progress operation', () => {
  const closeLater = closeAfterEach();
  const cluster = TestCluster.forEachTest({ nodes: 1, transport: 'grpc' });

  it('a view over gRPC publishes every revision whole', () => {
    const client = closeLater(connect(`grpc://${cluster.address('n1')}`, { timeout: 60_000 }));
    return expectEveryRevision(client, client);
  });
});
