import { mkdirSync, rmSync } from 'node:fs';
import { mock } from 'node:test';
import { expect } from 'chai';
import { readOptionalFile } from '../../../../cli/program/optional-file.ts';
import { encryptText, generateKeyPair } from '../../../../client/age/age.ts';
import { slow } from '../../../shared/long.ts';
import { advance, simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

const TEMPLATE = 'size {{ "/size" | key }};';

describe(
  'the loop of render --watch',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const setSize = (size: string) => cluster.client().set('/size', size);
    const output = () => readOptionalFile(cluster.path('conf/out'));
    beforeEach(async () => {
      mkdirSync(cluster.path('conf'));
      await setSize('1');
    });

    function render(template: string, ...flags: string[]) {
      const path = cluster.write('t.liquid', template);
      return cluster.launch('render', path, '--out', cluster.path('conf/out'), '--watch', ...flags);
    }

    describe('during a deployment', () => {
      const writeTemplate = (text: string) => () => cluster.write('t.liquid', text);
      const remove = (name: string) => () => rmSync(cluster.path(name), { recursive: true });
      const deployments = {
        'the template is missing': [remove('t.liquid'), writeTemplate(TEMPLATE)],
        'the template ends within a tag': [writeTemplate('size {{ "/si'), writeTemplate(TEMPLATE)],
        'the directory of the output is missing': [remove('conf'), () => mkdirSync(cluster.path('conf'))],
      } as const;

      for (const [problem, [begin, finish]] of Object.entries(deployments))
        slow.it(`delivers a change that came while ${problem}, and reports that once`, async () => {
          const program = render(TEMPLATE);
          await advance(1_000);
          begin();
          await setSize('2');
          await advance(30_000);
          finish();
          await advance(11_000);
          expect(output()).to.equal('size 2;');
          expect(program.errors).to.match(
            /^raftline: render .*\nraftline: render: .* is up to date again\n$/,
          );
        });

      /** File times are real. With the real clock stopped before them, a file is new however slowly the test runs. */
      function stopRealClock(): void {
        const date = Date.now() - 1_000;
        mock.method(Date, 'now', () => date);
      }
      afterEach(() => mock.restoreAll());

      slow.it('reads a template that has failed only when it has not changed for 2 s', async () => {
        stopRealClock();
        render(TEMPLATE);
        await advance(1_000);
        rmSync(cluster.path('t.liquid'));
        await setSize('2');
        await advance(500);
        cluster.write('t.liquid', 'size ');
        await advance(1_500);
        expect(output(), 'the output while the template is half copied').to.equal('size 1;');
        cluster.write('t.liquid', TEMPLATE);
        await advance(4_000);
        expect(output()).to.equal('size 2;');
      });

      slow.it('renders a changed template at once, and again in case it was half copied', async () => {
        stopRealClock();
        render(TEMPLATE);
        await advance(1_000);
        cluster.write('t.liquid', 'size ');
        await setSize('2');
        await advance(500);
        expect(output()).to.equal('size ');
        cluster.write('t.liquid', TEMPLATE);
        await advance(2_000);
        expect(output()).to.equal('size 2;');
      });
    });

    describe('at the start', () => {
      for (const [problem, template] of Object.entries({
        'a syntax error': `${TEMPLATE}{% if %}`,
        'an undefined variable before any key': '{{ nothing }}',
        'a missing include': `${TEMPLATE}{% include "missing" %}`,
        'a syntax error in an include': `${TEMPLATE}{% include "broken" %}`,
      }))
        it(`exits with 2 for ${problem}`, async () => {
          cluster.write('broken', '{{ "');
          expect(await render(template).exit).to.include({ status: 2 });
        });

      it('exits with 2 if the directory of the output is missing', async () => {
        rmSync(cluster.path('conf'), { recursive: true });
        expect(await render(TEMPLATE).exit).to.include({ status: 2 });
      });

      for (const hasIdentity of [true, false])
        slow.it(`exits with 2 for a secret, with ${hasIdentity ? 'a wrong' : 'no'} identity`, async () => {
          const [own, other] = [await generateKeyPair(), await generateKeyPair()];
          await setSize(await encryptText('1', [other.recipient]));
          const flags = hasIdentity ? ['--identity', cluster.write('identity', own.secretKey)] : [];
          const { status, err } = await render(TEMPLATE, ...flags).finish();
          expect({ status, lines: err.trim().split('\n').length }, err).to.deep.equal({
            status: 2,
            lines: 1,
          });
        });

      for (const [state, value] of Object.entries({ missing: undefined, 'not JSON': '{', incomplete: '{}' }))
        slow.it(`waits for a key that is ${state}`, async () => {
          if (value !== undefined) await cluster.client().set('/limits', value);
          const program = render('{% assign limits = "/limits" | key | parse_json %}{{ limits.cpu }}');
          await advance(30_000);
          expect(program.errors).to.match(/^raftline: render .*\n$/);
          await cluster.client().set('/limits', '{"cpu":2}');
          await advance(500);
          expect(output()).to.equal('2');
        });
    });
  }),
);
