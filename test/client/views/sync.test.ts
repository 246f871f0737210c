import { expect } from 'chai';
import { generateKeyPair } from '../../../client/age/age.ts';
import type { ClientError } from '../../../client/client.ts';
import { sync } from '../../../client/views/sync.ts';
import { View } from '../../../client/views/view.ts';
import { clientAs, logIn } from '../../shared/features.ts';
import { slow } from '../../shared/long.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { advance, now, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { collectProcessWarnings } from '../../shared/warnings.ts';
import { outcomeOf } from '../outcome.ts';
import { ScriptedContext } from '../scripted-context.ts';

describe(
  'sync',
  simulated(() => {
    collectProcessWarnings(/waits for the store|is not kept up to date/);

    describe('with one node', () => {
      const cluster = TestCluster.forEachTest({ nodes: 1 });

      it('settings, caches and service lists have the writes of any client, also before they are ready', async () => {
        const [client, other] = [cluster.client(), cluster.client()];
        await other.set('/prod/size', '1');
        const settings = client.settings(['optional:/common/', 'optional:/prod/'], { size: 0, name: '' });
        const [cache, services] = [client.cached('/common/'), client.services('web')];
        await client.sync();
        expect(settings.size).to.equal(1);
        for (const [index, writer] of [client, other, client, other].entries()) {
          await writer.register('web', { id: String(index), address: 'host:80' });
          await writer.set('/common/name', `name ${index}`);
          await client.sync();
          expect({
            setting: settings.name,
            cached: cache.get('/common/name'),
            instances: services.list().length,
          }).to.deep.equal({ setting: `name ${index}`, cached: `name ${index}`, instances: index + 1 });
        }
      });

      it('a revision outside the view does not make it wait for the periodic progress notification', async () => {
        const client = cluster.client();
        await client.cached('/app/').ready;
        await client.set('/other', '1');
        const startedAt = now();
        await client.sync();
        expect(now() - startedAt).to.be.below(100);
      });

      it('a namespace waits for its views, with no permission beyond them, and at its limit of watches', async () => {
        const root = await logIn(cluster, { read: ['/shop/a/', '/shop/b/'], limits: { watches: 1 } });
        const shop = clientAs(cluster, 'app').namespace('/shop/');
        const settings = shop.settings(['a/', 'b/'], { x: 0, y: 0 });
        await settings.$ready;
        for (const [key, value] of [
          ['a/x', 1],
          ['b/y', 2],
        ] as const) {
          await root.set(`/shop/${key}`, String(value));
          await shop.sync();
          expect(Object.values(settings), key).to.include(value);
        }
      });

      slow.it('a secret is decrypted before it resolves', async () => {
        const { secretKey, recipient } = await generateKeyPair();
        const client = cluster.client(undefined, { identity: secretKey });
        await client.setPolicy('/app/', { encrypt: ['password'], recipients: [recipient] });
        const settings = client.settings('/app/', { password: '' });
        await settings.$ready;
        await client.set('/app/password', 'hunter2');
        await client.sync();
        expect(settings.password).to.equal('hunter2');
      });

      it('without a cluster, it waits only while a view is open', async () => {
        const client = cluster.client();
        const cache = client.cached('/app/');
        await cache.ready;
        cluster.node('n1').kill();
        const startedAt = now();
        expect(await failureOf(client.sync({ timeout: 700 }))).to.include({ code: 'NODE_UNREACHABLE' });
        expect(now() - startedAt).to.be.within(700, 750);
        const pending = client.sync();
        cache.close();
        await pending;
        await client.sync();
      });

      it('it rejects when its signal is aborted, when its client closes, and for an invalid option', async () => {
        const client = cluster.client();
        await client.cached('/app/').ready;
        const controller = new AbortController();
        const aborted = failureOf(client.sync({ signal: controller.signal }));
        controller.abort();
        expect(await aborted).to.include({ name: 'AbortError' });
        for (const options of [{ timeout: 0 }, { timeot: 1 }])
          expect(await failureOf(client.sync(options))).to.include({ code: 'BAD_REQUEST' });
        const closed = failureOf(client.sync());
        await client.close();
        expect(await closed).to.include({ code: 'SHUTTING_DOWN' });
      });

      it('it rejects with the failure of a view that is denied', async () => {
        await logIn(cluster, { read: ['/app/'] });
        const client = clientAs(cluster, 'app');
        client.cached('/secret/');
        expect(await failureOf<ClientError>(client.sync())).to.include({ code: 'DENIED' });
      });
    });

    describe('with a script', () => {
      /** A view at revision 5, for which `sync` has read revision 9. */
      async function startSync() {
        const context = new ScriptedContext();
        const view = new View(context, { subject: '"/app/"' });
        view.follow(['/app/']);
        await context.answer('list', { rev: 5, entries: [] });
        await context.stream.accept(5);
        const outcome = outcomeOf(sync(context, { timeout: 1_000 }));
        await context.answer('list', { rev: 9 }, { limit: 1 });
        return { context, view, outcome };
      }

      it('it waits while the watch is before the revision, and times out', async () => {
        const { context, view, outcome } = await startSync();
        await context.stream.push(8);
        await advance(900);
        expect(outcome.state).to.equal('pending');
        await advance(200);
        expect(outcome.error).to.include({
          code: 'TIMEOUT',
          message: '"/app/" has not caught up within 1000 ms',
        });
        view.close();
      });

      it('it reads the revision again if the cluster is replaced by one with lower revisions', async () => {
        const { context, view, outcome } = await startSync();
        await context.replaceCluster();
        await context.answer('list', { rev: 2, entries: [] }, { values: true });
        await context.answer('list', { rev: 3 }, { limit: 1 });
        await context.stream.accept(2);
        expect(outcome.state).to.equal('pending');
        await context.stream.push(3);
        expect(outcome.state).to.equal('resolved');
        view.close();
      });
    });
  }),
);
