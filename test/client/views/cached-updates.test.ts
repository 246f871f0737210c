import { expect } from 'chai';
import type { SettingProblem, Validator } from '../../../client/client.ts';
import { Cached } from '../../../client/views/cached.ts';
import { settings } from '../../../client/views/settings.ts';
import { long } from '../../shared/long.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { simulated } from '../../shared/simulated.ts';
import { collectProcessWarnings } from '../../shared/warnings.ts';
import { entry, ScriptedContext } from '../scripted-context.ts';

long.describe(
  'the updates of a cache and of settings',
  simulated(() => {
    let context: ScriptedContext;
    beforeEach(() => {
      context = new ScriptedContext();
    });

    const warnings = collectProcessWarnings(/is not kept up to date|the setting| hides /);
    const load = (entries: object[], rev = 5) => context.answer('list', { rev, entries, next: null });
    const set = (key: string, value: string, more: object = {}) => ({
      type: 'set',
      key,
      value,
      mod: 6,
      version: 1,
      ...more,
    });

    it('a reset reports exactly the keys that differ in any respect, and the entries stay sorted', async () => {
      const cache = new Cached(context, '/');
      expect(cache.isCurrent).to.equal(false);
      await load(['/b', '/c', '/d', '/e', '/f', '/g'].map(key => entry(key, 'v')));
      expect(cache).to.include({ isCurrent: true, rev: 5, size: 6 });
      const changed: string[] = [];
      cache.onChange(changes => changed.push(...changes.map(({ key }) => key)));
      await context.stream.end('COMPACTED');
      expect(cache.isCurrent).to.equal(false);
      const entries = [
        entry('/a', 'v'),
        entry('/b', 'v'),
        entry('/c', 'w'),
        entry('/d', 'v', 1, { lease: 7 }),
        entry('/e', 'v', 1, { create: 2 }),
        entry('/f', 'v', 1, { mod: 2 }),
      ];
      await load(entries);
      expect([changed, cache.entries()]).to.deep.equal([['/a', '/c', '/d', '/e', '/f', '/g'], entries]);
    });

    it('events keep the create revision and the lease of a key, and the removal of an unknown key is no change', async () => {
      const cache = new Cached(context, '/');
      await load([entry('/a', 'v', 2)]);
      let calls = 0;
      cache.onChange(() => {
        calls += 1;
      });
      await context.stream.accept(5);
      await context.stream.push(6, [set('/a', 'w', { version: 2, lease: 7 }), set('/b', 'v')]);
      await context.stream.push(7, [{ type: 'remove', key: '/c' }]);
      expect([calls, cache.rev, cache.entries()]).to.deep.equal([
        1,
        7,
        [entry('/a', 'w', 6, { create: 2, version: 2, lease: 7 }), entry('/b', 'v', 6)],
      ]);
      cache.close();
      expect(cache.isCurrent).to.equal(false);
      await cache.ended;
      expect([cache.failure, context.handles.size]).to.deep.equal([undefined, 0]);
    });

    it('a permanent error ends a cache, with a warning unless the client fails fast', async () => {
      warnings.length = 0;
      for (context.failFast of [false, true]) {
        const cache = new Cached(context, '/');
        await context.refuse('list', 'DENIED');
        expect([await failureOf(cache.ready), warnings.length]).to.deep.equal([cache.failure, 1]);
      }
    });

    it('a setting is parsed according to the type of its default', async () => {
      const cases: [unknown, string, unknown][] = [
        [1, ' 2 ', 2],
        [1, ' ', 'is not a number'],
        [1, '1e999', 'is not a number'],
        [true, ' OFF', false],
        [true, 'maybe', 'is neither'],
        [[], '[1]', [1]],
        [[], '{}', 'is not a JSON array'],
        [{}, '[]', 'is not a JSON object'],
        [{}, '1', 'is not a JSON object'],
        [{}, 'null', {}],
        [null, '1', 1],
        [undefined, '[]', []],
        [null, '{', 'is not JSON'],
      ];
      for (const [fallback, text, expected] of cases) {
        const values = settings(context, '', { k: fallback }, { onInvalid: () => {} });
        await load([entry('k', text)]);
        if (typeof expected === 'string') expect(values.$problems[0]?.message).to.include(expected);
        else expect([{ ...values }, values.$problems]).to.deep.equal([{ k: expected }, []]);
      }
    });

    it('each property of an object setting keeps its last valid value, and a problem is reported when its key is written', async () => {
      const problems: SettingProblem[] = [];
      const values = settings(
        context,
        '/app',
        { db: { port: 1, pool: 1 }, tags: {}, list: [1] },
        { onInvalid: problem => problems.push(problem) },
      );
      let calls = 0;
      values.$onChange(() => {
        calls += 1;
      });
      await load([
        entry('/app/db/pool', 'x'),
        entry('/app/db/port', '2'),
        entry('/app/tags/a', '1'),
        entry('/app/list/0', '5'),
        entry('/app/other', ''),
      ]);
      await context.stream.accept(5);
      await context.stream.push(6, [set('/app/db/port', 'x')]);
      await context.stream.push(7, [set('/app/db/port', 'y')]);
      expect([values.db, values.list, calls]).to.deep.equal([{ port: 2, pool: 1 }, [1], 1]);
      expect(problems.map(({ key, usesDefault }) => [key, usesDefault])).to.deep.equal([
        ['/app/db/pool', true],
        ['/app/db/port', false],
        ['/app/db/port', false],
      ]);
      expect(problems.map(({ message }) => message.endsWith('uses its default'))).to.deep.equal([
        true,
        false,
        false,
      ]);
      await context.stream.push(8, [{ type: 'remove', key: '/app/db/port' }, set('/app/tags/b', '2')]);
      expect([values.db.port, values.tags]).to.deep.equal([1, { a: '1', b: '2' }]);
    });

    it('a property keeps its last valid value while a value above it hides its key', async () => {
      const values = settings(context, '/app', { db: { port: 1 } }, { onInvalid() {} });
      await load([entry('/app/db/port', '2')]);
      await context.stream.accept(5);
      await context.stream.push(6, [set('/app/db/port', 'x')]);
      await context.stream.push(7, [set('/app/db', '{"port":3}')]);
      expect(values.db).to.deep.equal({ port: 3 });
      await context.stream.push(8, [{ type: 'remove', key: '/app/db' }]);
      expect(values.db).to.deep.equal({ port: 2 });
    });

    it('a validator may transform a value, and one that is asynchronous or throws is a problem', async () => {
      warnings.length = 0;
      const validator = (validate: Validator<number>['~standard']['validate']): Validator<number> => ({
        '~standard': { version: 1, vendor: 'test', validate },
      });
      const validate = {
        a: validator(value => ({ value: Number(value) * 2 })),
        b: validator(() => Promise.reject(new Error('late'))),
        c: validator(() => {
          throw new Error('early');
        }),
      };
      const values = settings(context, '/', { a: 0, b: 0, c: 0 }, { validate });
      await load(['/a', '/b', '/c'].map(key => entry(key, '2')));
      expect({ ...values }).to.deep.equal({ a: 4, b: 0, c: 0 });
      expect(warnings.join()).to.match(/asynchronous.*early/);
    });
  }),
);
