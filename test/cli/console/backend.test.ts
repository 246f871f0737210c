import { createInterface } from 'node:readline';
import { Readable } from 'node:stream';
import { expect } from 'chai';
import type { Diff, KeyFeedEvent } from '../../../cli/console/api.ts';
import { eventually } from '../../shared/cluster.ts';
import { FeatureFixture } from '../../shared/feature-fixture.ts';
import { long } from '../../shared/long.ts';
import { ConsoleFixture, urlOf } from './console-fixture.ts';

const linesOf = (diff: Diff | undefined) =>
  diff?.state === 'shown' ? diff.lines.map(({ type, text }) => `${type} ${text}`) : diff?.state;

describe('the API of the console', () => {
  const cluster = new FeatureFixture();
  let ui: ConsoleFixture;

  before(async () => {
    await cluster.start();
    await cluster.logIn({ read: ['/app/', '/shared/'], write: ['/app/web/', '/own/'] });
    ui = await ConsoleFixture.open(cluster.admin);
  });

  beforeEach(() => {
    ui.client = cluster.admin;
  });

  after(async () => {
    await ui?.close();
    await cluster.close();
  });

  const set = async (key: string, value: string) => (await cluster.admin.set(key, value)).mod;
  const storedValue = async (key: string) => (await cluster.admin.get(key)).value;
  const edit = (key: string, value: string, mod: number) => ({
    key,
    value,
    mod,
    keepLease: false,
    message: '',
    reveal: false,
  });

  /** Collects the events of a key feed, until `stop` is called. */
  async function openFeed() {
    const { body } = await fetch(urlOf(ui.url, '/api/keys'));
    const input = Readable.fromWeb(body as never);
    const events: KeyFeedEvent[] = [];
    createInterface({ input })
      .on('line', line => events.push(JSON.parse(line)))
      .on('error', () => {});
    await eventually('the keys are listed', () => events.some(({ type }) => type === 'listed'));
    return { events, stop: () => input.destroy() };
  }

  it('a write or deletion is rejected if the key was changed, created or deleted since it was read', async () => {
    const mod = await set('/raced', 'first');
    await set('/raced', 'theirs');
    for (const name of ['review', 'save', 'remove'] as const)
      for (const seen of [mod, 0])
        expect(await ui.failureOf(name, edit('/raced', 'mine', seen))).to.include({ code: 'CONFLICT' });
    expect(await storedValue('/raced')).to.equal('theirs');
    await cluster.admin.remove('/raced');
    expect(await ui.failureOf('save', edit('/raced', 'mine', mod))).to.include({ code: 'CONFLICT' });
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
      const review = await ui.call('review', edit('/typed', after, await set('/typed', before)));
      expect(review.typeChange ?? 'none').to.match(typeChange);
      expect(linesOf(review.diff)).to.include(`added ${after}`);
      expect(await storedValue('/typed')).to.equal(before);
    }
  });

  it("a save keeps the key's lease if asked to, even that of another user", async () => {
    const { lease } = await cluster.admin.grant(3_600);
    const { mod } = await cluster.admin.set('/own/leased', 'a', { lease });
    ui.client = cluster.connect('app');
    const { rev } = await ui.call('save', { ...edit('/own/leased', 'b', mod), keepLease: true });
    expect(await cluster.admin.get('/own/leased')).to.include({ value: 'b', lease });
    await ui.call('save', edit('/own/leased', 'c', rev));
    expect(await cluster.admin.get('/own/leased')).not.to.have.property('lease');
  });

  long.it('a value above the usual size limit can be saved, up to the limit for large values', async () => {
    const { rev } = await ui.call('save', edit('/large', 'x'.repeat(1_500_000), 0));
    expect((await ui.call('entry', { key: '/large', reveal: false })).value).to.have.length(1_500_000);
    const failure = await ui.failureOf('save', edit('/large', 'x'.repeat(3_000_000), rev));
    expect(failure).to.include({ code: 'TOO_LARGE', definite: true });
  });

  it('the history is newest first, and defers the diff of a large value', async () => {
    await set('/history/a', '');
    const rev = await set('/history/a', 'x'.repeat(10_000));
    await set('/history/b', '1');
    await cluster.admin.remove('/history/b');
    const history = await ui.call('history', { path: '/history/', isPrefix: true, limit: 4 });
    expect(
      history.entries.map(({ key, type, user, diff }) => [key, type, user, linesOf(diff)]),
    ).to.deep.equal([
      ['/history/b', 'removed', 'root', ['removed 1']],
      ['/history/b', 'added', 'root', ['added 1']],
      ['/history/a', 'changed', 'root', 'deferred'],
      ['/history/a', 'added', 'root', ['added ']],
    ]);
    expect(history.hasMore).to.equal(false);
    const latest = await ui.call('history', { path: '/history/', isPrefix: true, limit: 1 });
    expect(latest).to.deep.equal({ entries: history.entries.slice(0, 1), hasMore: true });
    const diff = await ui.call('historyDiff', { key: '/history/a', rev, reveal: false });
    expect(linesOf(diff)).to.deep.equal([`added ${'x'.repeat(10_000)}`]);
  });

  it('the history of a prefix has its kept versions, however many revisions came later', async () => {
    await cluster.admin.setPolicy('/kept/', { keepVersions: 5 });
    const first = await set('/kept/a', '1');
    const second = await set('/kept/a', '2');
    await Promise.all(Array.from({ length: 70 }, () => cluster.admin.add('/noise')));
    const third = await set('/kept/a', '3');
    await cluster.admin.request('compact', { rev: third });
    const { entries } = await ui.call('history', { path: '/kept/', isPrefix: true, limit: 10 });
    expect(entries.map(({ rev }) => rev)).to.deep.equal([third, second, first]);
    const diff = await ui.call('historyDiff', { key: '/kept/a', rev: second, reveal: false });
    expect(linesOf(diff)).to.deep.equal(['removed 1', 'added 2']);
    const { changes } = await ui.call('planRollback', { path: '/kept/a', isPrefix: false, rev: first });
    expect(linesOf(changes[0]?.diff)).to.deep.equal(['removed 3', 'added 1']);
  });

  it('a review and a rollback plan name the key and the rule that a value violates', async () => {
    const rev = await set('/checked/size', '900');
    const mod = await set('/checked/size', '50');
    await cluster.admin.setPolicy('/checked/', {
      schema: { properties: { size: { type: 'integer', maximum: 500 } } },
    });
    const review = await ui.call('review', edit('/checked/size', '501', mod));
    const preview = await ui.call('planRollback', { path: '/checked/', isPrefix: true, rev });
    for (const { rejections } of [review, preview])
      expect(rejections.join('\n')).to.match(/^\/checked\/size .*500.*\(rule "maximum"\)$/);
    expect((await ui.call('review', edit('/checked/size', '500', mod))).rejections).to.deep.equal([]);
  });

  it('a rollback applies the plan that was shown, or nothing if a key has changed since', async () => {
    const rev = await set('/undo/a', 'good');
    await set('/undo/a', 'bad');
    const target = { path: '/undo/', isPrefix: true, rev };
    const outdated = await ui.call('planRollback', target);
    await set('/undo/b', 'new');
    expect(await ui.failureOf('applyRollback', { ...outdated, message: '' })).to.include({
      code: 'CONFLICT',
    });
    const { plan, changes } = await ui.call('planRollback', target);
    expect(changes.map(({ key, diff }) => [key, linesOf(diff)])).to.deep.equal([
      ['/undo/a', ['removed bad', 'added good']],
      ['/undo/b', ['removed new']],
    ]);
    await ui.call('applyRollback', { plan, message: '' });
    expect([await storedValue('/undo/a'), await storedValue('/undo/b')]).to.deep.equal(['good', null]);
  });

  it('no reply contains a sensitive value, unless the request asks for it', async () => {
    const key = '/vault/db/password';
    const rev = await set(key, 'secret 1');
    await cluster.admin.setPolicy('/vault/', { sensitive: ['db/*'] });
    const mod = await set(key, 'secret 2');
    const preview = await ui.call('planRollback', { path: '/vault/', isPrefix: true, rev });
    const readKey = (reveal: boolean) =>
      Promise.all([
        ui.call('entry', { key, reveal }),
        ui.call('historyDiff', { key, rev: mod, reveal }),
        ui.call('review', { ...edit(key, 'secret 3', mod), reveal }),
        ui.call('rollbackDiff', { plan: preview.plan, key, reveal }),
      ]);
    const replies = [
      preview,
      await readKey(false),
      await ui.call('children', { prefix: '/vault/db/' }),
      await ui.call('history', { path: '', isPrefix: true, limit: 10 }),
      await ui.call('history', { path: key, isPrefix: false, limit: 10 }),
      await ui.failureOf('save', edit(key, 'secret 3', rev)),
    ];
    expect(JSON.stringify(replies)).not.to.contain('secret');
    for (const reply of await readKey(true)) expect(JSON.stringify(reply)).to.contain('secret 2');
  });

  it('a policy also masks values for a user who may read only a part of its prefix', async () => {
    await cluster.admin.setPolicy('/sh', { sensitive: ['ared/token'] });
    await set('/shared/token', 'secret');
    ui.client = cluster.connect('app');
    const entry = await ui.call('entry', { key: '/shared/token', reveal: false });
    expect(entry).to.include({ value: null, isSensitive: true });
  });

  it('the console has the permissions of its user, and no others', async () => {
    ui.client = cluster.connect('app');
    expect(await ui.call('session', {})).to.deep.include({
      user: 'app',
      readable: ['/app/', '/own/', '/shared/'],
      writable: ['/app/web/', '/own/'],
    });
    expect(await ui.failureOf('entry', { key: '/other', reveal: true })).to.include({ code: 'DENIED' });
    expect(await ui.failureOf('save', edit('/app/new', '1', 0))).to.include({ code: 'DENIED' });
  });

  it('the key feed has the readable names and their changes but no values, and its watches end with it', async () => {
    for (const key of ['/shared/a', '/app/a', '/hidden/a']) await set(key, 'a value');
    ui.client = cluster.connect('app');
    const { events, stop } = await openFeed();
    const listed = events.flatMap(event => (event.type === 'keys' ? event.keys : []));
    expect(listed.filter(key => key.endsWith('/a'))).to.deep.equal(['/app/a', '/shared/a']);
    await set('/hidden/b', 'a value');
    await set('/shared/b', 'a value');
    await cluster.admin.remove('/app/a');
    const changes = () => events.flatMap(event => (event.type === 'changes' ? event.changes : []));
    await eventually('the changes arrive', () => changes().length === 2);
    expect(Object.fromEntries(changes())).to.deep.equal({ '/shared/b': true, '/app/a': false });
    expect(JSON.stringify(events)).not.to.contain('a value');
    stop();
    await eventually('the watches have ended', async () => (await cluster.admin.status()).watches === 0);
  });
});
