import { expect } from 'chai';
import { listPolicies, setPolicy, validate } from '../../../client/config/policies.ts';
import { Namespace } from '../../../client/context/namespace.ts';
import { long } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { ScriptedContext } from '../scripted-context.ts';

long.describe(
  'policies in the client',
  simulated(() => {
    let context: ScriptedContext;
    beforeEach(() => {
      context = new ScriptedContext();
    });

    it('null and an empty list remove a setting, and other settings are sent as they are', async () => {
      void setPolicy(context, '/a/', { keepVersions: null, sensitive: [] });
      expect((await context.take('set-policy')).fields).to.deep.equal({
        prefix: '/a/',
        unset: ['keepVersions', 'sensitive'],
      });
      const reply = setPolicy(context, '/a/', { keepVersions: 3, sensitive: ['x'] });
      const request = await context.take('set-policy');
      expect(request.fields).to.deep.equal({ prefix: '/a/', keepVersions: 3, sensitive: ['x'] });
      await request.succeed();
      expect(await reply).to.deep.equal({ ok: true, rev: 1 });
    });

    it('a schema is sent as text, and the reply has the violations of all pages', async () => {
      for (const schema of [{ type: 'object' }, '{"type":"object"}']) {
        const reply = setPolicy(context, '/a/', { schema });
        await context.answer(
          'set-policy',
          { violations: [{ key: '/a/1' }], next: '/a/1' },
          { schema: '{"type":"object"}' },
        );
        await context.answer(
          'validate',
          { violations: [{ key: '/a/2' }], next: null },
          { prefix: '/a/', after: '/a/1' },
        );
        expect(await reply).to.deep.equal({
          ok: true,
          rev: 1,
          violations: [{ key: '/a/1' }, { key: '/a/2' }],
        });
      }
    });

    it('in a namespace, validate() takes and reports relative keys', async () => {
      const namespace = new Namespace(context, '/app');
      const stored = validate(namespace, '/db/');
      await context.answer('validate', { next: 'x' }, { prefix: '/app/db/' });
      await context.answer(
        'validate',
        { violations: [{ key: '/app/db/k', prefix: '/app/db/' }], next: null },
        { prefix: '/app/db/' },
      );
      expect(await stored).to.deep.equal([{ key: '/db/k', prefix: '/db/' }]);
      const single = validate(namespace, { key: 'k', value: 'v' });
      await context.answer('validate', {}, { key: '/app/k', value: 'v' });
      expect(await single).to.deep.equal([]);
    });

    it('policies are listed from all pages, and relative to the namespace', async () => {
      const listIn = async (scope: Namespace | ScriptedContext) => {
        const policies = listPolicies(scope);
        await context.answer('policies', { policies: [{ prefix: '/' }], next: '/' });
        await context.answer('policies', { policies: [{ prefix: '/app/db/' }], next: null }, { after: '/' });
        return policies;
      };
      expect(await listIn(context)).to.deep.equal([{ prefix: '/' }, { prefix: '/app/db/' }]);
      expect(await listIn(new Namespace(context, '/app/'))).to.deep.equal([
        { prefix: '/', base: 'app/' },
        { prefix: '/db/' },
      ]);
    });
  }),
);
