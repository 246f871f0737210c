import { existsSync, readFileSync, rmSync } from 'node:fs';
import { expect } from 'chai';
import { encryptText, generateKeyPair } from '../../../../client/age/age.ts';
import { slow } from '../../../shared/long.ts';
import { advance, simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

describe(
  'render --watch',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const read = (name: string) =>
      existsSync(cluster.path(name)) ? readFileSync(cluster.path(name), 'utf8') : '';

    function render(template: string, ...flags: string[]) {
      const path = cluster.write('t.liquid', template);
      return cluster.launch('render', path, '--out', cluster.path('out'), '--watch', ...flags);
    }

    describe('with a hook that fails', () => {
      const TEMPLATE = '{{ "/size" | key }}';
      /** Counts its runs, and fails while the file `broken` exists. */
      const hook = (name = 'broken') =>
        `cd ${cluster.temporaryDirectory}; printf x >> runs; test ! -e ${name}`;
      beforeEach(async () => {
        cluster.write('broken', '');
        await cluster.client().set('/size', '1');
      });

      for (const flag of ['--check', '--then']) {
        slow.it(`--retry repeats ${flag} with back-off until it succeeds`, async () => {
          const program = render(TEMPLATE, '--retry', flag, hook());
          await advance(25_000);
          expect(read('runs'), 'runs after 0, 1, 3, 7, 15 and 23 s').to.have.length(6);
          rmSync(cluster.path('broken'));
          await advance(30_000);
          expect({ runs: read('runs').length, out: read('out') }).to.deep.equal({ runs: 7, out: '1' });
          expect(program.errors).to.match(/out is up to date again\n$/);
        });

        slow.it(`without --retry, ${flag} runs again only after a change`, async () => {
          render(TEMPLATE, flag, hook());
          await advance(20_000);
          expect(read('runs')).to.equal('x');
          await cluster.client().set('/size', '2');
          await advance(20_000);
          expect(read('runs')).to.equal('xx');
        });
      }

      slow.it('--retry runs --then for the written file although a later rendering fails', async () => {
        render(TEMPLATE, '--retry', '--then', `${hook()} && cp out loaded`);
        await advance(500);
        await cluster.client().remove('/size');
        await advance(500);
        rmSync(cluster.path('broken'));
        await advance(10_000);
        expect(read('loaded')).to.equal('1');
      });

      slow.it('--retry also repeats the hook of a template that reads no keys, and then exits', async () => {
        const program = render('text', '--retry', '--then', hook());
        await advance(500);
        rmSync(cluster.path('broken'));
        expect(await program.exit).to.include({ status: 0 });
        expect(read('runs')).to.equal('xx');
      });
    });

    describe('with a service that loses its instances', () => {
      const TEMPLATE = '{{ "web" | service | map: "id" | join: "" }}';

      /** Registers instances, and then lets them leave a second apart. */
      async function comeAndGo(...ids: string[]): Promise<void> {
        const clients = ids.map(() => cluster.client());
        for (const [index, id] of ids.entries()) await clients[index]?.register('web', { id, address: id });
        for (const client of clients) {
          await advance(1_000);
          await client.close();
        }
        await advance(2_000);
      }

      slow.it('warns once, and again when it is over, but not for a service that never had any', async () => {
        const program = render(TEMPLATE);
        await advance(1_000);
        expect(program.errors).to.equal('');
        await comeAndGo('a', 'b');
        expect(read('out')).to.equal('');
        await cluster.client().register('web', { id: 'c', address: 'c' });
        await advance(1_000);
        expect(program.errors.split('\n')).to.deep.equal([
          'raftline: render: warning: the service web has no instances left; --keep-last would keep its last ones',
          'raftline: render: the service web has instances again',
          '',
        ]);
      });

      slow.it('--keep-last renders the last ones until one registers', async () => {
        const program = render(TEMPLATE, '--keep-last');
        await comeAndGo('a', 'b', 'c');
        expect(read('out')).to.equal('abc');
        expect(program.errors).to.include(
          'the service web has no instances; its last 3 instances stay listed',
        );
        await cluster.client().register('web', { id: 'd', address: 'd' });
        await advance(1_000);
        expect(read('out')).to.equal('d');
      });

      slow.it('the cache file does not get the plain text of an encrypted instance', async () => {
        const { secretKey, recipient } = await generateKeyPair();
        const value = await encryptText('{"address":"classified"}', [recipient]);
        await cluster.client().set('/services/web/a', value, { ttl: 3 });
        const identity = cluster.write('identity', secretKey);
        const program = render(
          TEMPLATE,
          '--keep-last',
          '--identity',
          identity,
          '--cache-file',
          cluster.path('cache'),
        );
        await advance(8_000);
        expect(program.errors).to.include('its last instance stays listed');
        expect(read('cache')).to.include('/services/web/').and.not.include('classified');
      });

      for (const state of ['available', 'unavailable'])
        slow.it(`the cache file keeps that list for a restart while the cluster is ${state}`, async () => {
          const flags = ['--keep-last', '--cache-file', cluster.path('cache')];
          const first = render(TEMPLATE, ...flags);
          await comeAndGo('a', 'b');
          await first.terminate();
          rmSync(cluster.path('out'));
          if (state === 'unavailable') cluster.node('n1').kill();
          const second = render(TEMPLATE, ...flags);
          await advance(7_000);
          expect(read('out')).to.equal('ab');
          expect(second.errors).to.include('its last 2 instances stay listed');
        });
    });

    for (const [flags, message] of [
      [['t.liquid', '--retry', '--then=true'], '--retry requires --watch'],
      [['t.liquid', '--watch', '--retry'], '--retry requires --check or --then'],
      [['t.liquid', '--keep-last'], '--keep-last requires --watch'],
      [['/app/', '--watch', '--keep-last'], '--keep-last requires a template'],
    ] as const)
      it(message, async () => {
        const { status, err } = await cluster.run('render', '--out', cluster.path('out.json'), ...flags);
        expect(status).to.equal(2);
        expect(err).to.include(message);
      });
  }),
);
