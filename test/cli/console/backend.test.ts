import { createInterface } from 'node:readline';
import { Readable } from 'node:stream';
import { expect } from 'chai';
import type { KeyFeedEvent } from '../../../cli/console/api.ts';
import { createBackend } from '../../../cli/console/backend.ts';
import { ConsoleServer } from '../../../cli/console/server.ts';
import type { Client } from '../../../client/client.ts';
import { CIPHERTEXT } from '../../../sim/generator/secrets.ts';
import { eventually } from '../../shared/cluster.ts';
import { clientAs, logIn } from '../../shared/features.ts';
import { long, slow } from '../../shared/long.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { callConsole, callerOf, failureOfCall, linesOf, urlOf } from './console-requests.ts';

const cluster = new TestCluster();
let admin: Client;
/** The console acts with this client. */
let client: Client;

function useCluster(): void {
  before(async () => {
    await cluster.bootstrap({ nodes: 1 });
    admin = await logIn(cluster, { read: ['/app/', '/shared/'], write: ['/app/web/', '/own/'] });
  });
  beforeEach(() => {
    client = admin;
  });
  after(() => cluster.close());
}

const set = async (key: string, value: string) => (await admin.set(key, value)).mod;
const storedValue = async (key: string) => (await admin.get(key)).value;
const edit = (key: string, value: string, mod: number) => ({
  key,
  value,
  mod,
  keepLease: false,
  message: '',
  reveal: false,
});

describe(
  'the API of the console',
  simulated(() => {
    useCluster();
    const call = callerOf(createBackend(() => client));

    it('a write or deletion is rejected if the key was changed, created or deleted since it was read', async () => {
      const mod = await set('/raced', 'first');
      await set('/raced', 'theirs');
      for (const name of ['review', 'save', 'remove'] as const)
        for (const seen of [mod, 0])
          expect(await failureOf(call(name, edit('/raced', 'mine', seen)))).to.include({ code: 'CONFLICT' });
      expect(await storedValue('/raced')).to.equal('theirs');
      await admin.remove('/raced');
      expect(await failureOf(call('save', edit('/raced', 'mine', mod)))).to.include({ code: 'CONFLICT' });
    });

    it('a review shows the diff and a change of type, and writes nothing', async () => {
      const cases = [
        ['50', '5O', /^from a number to text$/],
        ['true', 'ture', /^from a boolean to text$/],
        ['{"a":1}', '{"a":1,}', /^from a JSON object to text \(invalid JSON at character \d/],
        ['data:application/octet-stream;base64,/w==', 'x', /^from binary data to text$/],
        ['50', '60', /^none$/],
      ] as const;
      for (const [before, after, typeChange] of cases) {
        const review = await call('review', edit('/typed', after, await set('/typed', before)));
        expect(review.typeChange ?? 'none').to.match(typeChange);
        expect(linesOf(review.diff)).to.include(`added ${after}`);
        expect(await storedValue('/typed')).to.equal(before);
      }
    });

    it("a save keeps the key's lease if asked to, even that of another user", async () => {
      const { lease } = await admin.grant(3_600);
      const { mod } = await admin.set('/own/leased', 'a', { lease });
      client = clientAs(cluster, 'app');
      const { rev } = await call('save', { ...edit('/own/leased', 'b', mod), keepLease: true });
      expect(await admin.get('/own/leased')).to.include({ value: 'b', lease });
      await call('save', edit('/own/leased', 'c', rev));
      expect(await admin.get('/own/leased')).not.to.have.property('lease');
    });

    it('the history is newest first, and defers the diff of a large value', async () => {
      await set('/history/a', '');
      const rev = await set('/history/a', 'x'.repeat(10_000));
      await set('/history/b', '1');
      await admin.remove('/history/b');
      const history = await call('history', { path: '/history/', isPrefix: true, limit: 4 });
      expect(
        history.entries.map(({ key, type, user, diff }) => [key, type, user, linesOf(diff)]),
      ).to.deep.equal([
        ['/history/b', 'removed', 'root', ['removed 1']],
        ['/history/b', 'added', 'root', ['added 1']],
        ['/history/a', 'changed', 'root', 'deferred'],
        ['/history/a', 'added', 'root', ['added ']],
      ]);
      expect(history.hasMore).to.equal(false);
      const latest = await call('history', { path: '/history/', isPrefix: true, limit: 1 });
      expect(latest).to.deep.equal({ entries: history.entries.slice(0, 1), hasMore: true });
      const diff = await call('historyDiff', { key: '/history/a', rev, reveal: false });
      expect(linesOf(diff)).to.deep.equal([`added ${'x'.repeat(10_000)}`]);
    });

    slow.it('the history of a prefix has its kept versions, however many revisions came later', async () => {
      await admin.setPolicy('/kept/', { keepVersions: 5 });
      const first = await set('/kept/a', '1');
      const second = await set('/kept/a', '2');
      await Promise.all(Array.from({ length: 70 }, () => admin.add('/noise')));
      const third = await set('/kept/a', '3');
      await admin.request('compact', { rev: third });
      const { entries } = await call('history', { path: '/kept/', isPrefix: true, limit: 10 });
      expect(entries.map(({ rev }) => rev)).to.deep.equal([third, second, first]);
      const diff = await call('historyDiff', { key: '/kept/a', rev: second, reveal: false });
      expect(linesOf(diff)).to.deep.equal(['removed 1', 'added 2']);
      const { changes } = await call('planRollback', { path: '/kept/a', isPrefix: false, rev: first });
      expect(linesOf(changes[0]?.diff)).to.deep.equal(['removed 3', 'added 1']);
    });

    slow.it('a review and a rollback plan name the key and the rule that a value violates', async () => {
      const rev = await set('/checked/size', '900');
      const mod = await set('/checked/size', '50');
      await admin.setPolicy('/checked/', {
        schema: { properties: { size: { type: 'integer', maximum: 500 } } },
      });
      const review = await call('review', edit('/checked/size', '501', mod));
      const preview = await call('planRollback', { path: '/checked/', isPrefix: true, rev });
      for (const { rejections } of [review, preview])
        expect(rejections.join('\n')).to.match(/^\/checked\/size .*500.*\(rule "maximum"\)$/);
      expect((await call('review', edit('/checked/size', '500', mod))).rejections).to.deep.equal([]);
    });

    slow.it('a rollback applies the plan that was shown, or nothing if a key has changed since', async () => {
      const rev = await set('/undo/a', 'good');
      await set('/undo/a', 'bad');
      const target = { path: '/undo/', isPrefix: true, rev };
      const outdated = await call('planRollback', target);
      await set('/undo/b', 'new');
      expect(await failureOf(call('applyPlan', { ...outdated, message: '' }))).to.include({
        code: 'CONFLICT',
      });
      const { plan, changes } = await call('planRollback', target);
      expect(changes.map(({ key, diff }) => [key, linesOf(diff)])).to.deep.equal([
        ['/undo/a', ['removed bad', 'added good']],
        ['/undo/b', ['removed new']],
      ]);
      await call('applyPlan', { plan, message: '' });
      expect([await storedValue('/undo/a'), await storedValue('/undo/b')]).to.deep.equal(['good', null]);
    });

    it('a policy also masks values for a user who may read only a part of its prefix', async () => {
      await admin.setPolicy('/sh', { sensitive: ['ared/token'] });
      await set('/shared/token', 'secret');
      client = clientAs(cluster, 'app');
      const entry = await call('entry', { key: '/shared/token', reveal: false });
      expect(entry).to.include({ value: null, isSensitive: true });
    });

    it('a key whose value is a ciphertext is shown as encrypted', async () => {
      await set('/shared/token', CIPHERTEXT);
      expect(await call('entry', { key: '/shared/token', reveal: false })).to.include({ isEncrypted: true });
    });

    it('the console has the permissions of its user, and no others', async () => {
      client = clientAs(cluster, 'app');
      expect(await call('session', {})).to.deep.include({
        user: 'app',
        readable: ['/app/', '/own/', '/shared/'],
        writable: ['/app/web/', '/own/'],
      });
      expect(await failureOf(call('entry', { key: '/other', reveal: true }))).to.include({ code: 'DENIED' });
      expect(await failureOf(call('save', edit('/app/new', '1', 0)))).to.include({ code: 'DENIED' });
    });
  }),
);

describe('the API of the console over HTTP', () => {
  const server = new ConsoleServer(() => client);
  let url: string;

  before(async () => {
    url = await server.open();
  });
  after(() => server.close());
  useCluster();

  /** Collects the events of a key feed, until `stop` is called. */
  async function openFeed() {
    const { body } = await fetch(urlOf(url, '/api/keys'));
    const input = Readable.fromWeb(body as never);
    const events: KeyFeedEvent[] = [];
    createInterface({ input })
      .on('line', line => events.push(JSON.parse(line)))
      .on('error', () => {});
    await eventually('the keys are listed', () => events.some(({ type }) => type === 'listed'));
    return { events, stop: () => input.destroy() };
  }

  long.it('a value above the usual size limit can be saved, up to the limit for large values', async () => {
    const { rev } = await callConsole(url, 'save', edit('/large', 'x'.repeat(1_500_000), 0));
    expect((await callConsole(url, 'entry', { key: '/large', reveal: false })).value).to.have.length(
      1_500_000,
    );
    const failure = await failureOfCall(url, 'save', edit('/large', 'x'.repeat(3_000_000), rev));
    expect(failure).to.include({ code: 'TOO_LARGE', definite: true });
  });

  long.it('no reply contains a sensitive value, unless the request asks for it', async () => {
    const key = '/vault/db/password';
    const rev = await set(key, 'secret 1');
    await admin.setPolicy('/vault/', { sensitive: ['db/*'] });
    const mod = await set(key, 'secret 2');
    const preview = await callConsole(url, 'planRollback', { path: '/vault/', isPrefix: true, rev });
    const readKey = (reveal: boolean) =>
      Promise.all([
        callConsole(url, 'entry', { key, reveal }),
        callConsole(url, 'historyDiff', { key, rev: mod, reveal }),
        callConsole(url, 'review', { ...edit(key, 'secret 3', mod), reveal }),
        callConsole(url, 'planDiff', { plan: preview.plan, key, reveal }),
      ]);
    const replies = [
      preview,
      await readKey(false),
      await callConsole(url, 'children', { prefix: '/vault/db/' }),
      await callConsole(url, 'history', { path: '', isPrefix: true, limit: 10 }),
      await callConsole(url, 'history', { path: key, isPrefix: false, limit: 10 }),
      await failureOfCall(url, 'save', edit(key, 'secret 3', rev)),
    ];
    expect(JSON.stringify(replies)).not.to.contain('secret');
    for (const reply of await readKey(true)) expect(JSON.stringify(reply)).to.contain('secret 2');
  });

  long.it(
    'the key feed has the readable names and their changes but no values, and its watches end with it',
    async () => {
      for (const key of ['/shared/a', '/app/a', '/hidden/a']) await set(key, 'a value');
      client = clientAs(cluster, 'app');
      const { events, stop } = await openFeed();
      const listed = events.flatMap(event => (event.type === 'keys' ? event.keys : []));
      expect(listed.filter(key => key.endsWith('/a'))).to.deep.equal(['/app/a', '/shared/a']);
      await set('/hidden/b', 'a value');
      await set('/shared/b', 'a value');
      await admin.remove('/app/a');
      const changes = () => events.flatMap(event => (event.type === 'changes' ? event.changes : []));
      await eventually('the changes arrive', () => changes().length === 2);
      expect(Object.fromEntries(changes())).to.deep.equal({ '/shared/b': true, '/app/a': false });
      expect(JSON.stringify(events)).not.to.contain('a value');
      stop();
      await eventually('the watches have ended', async () => (await admin.status()).watches === 0);
    },
  );
});
