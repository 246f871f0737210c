import { expect } from 'chai';
import type { KeyChange, PolicyTexts } from '../../../cli/console/api.ts';
import { createBackend } from '../../../cli/console/backend.ts';
import { policyTextsOf } from '../../../cli/console/policy-texts.ts';
import type { Client } from '../../../client/client.ts';
import { baseKeyOf, formatBase } from '../../../config/document/base.ts';
import { KEPT_VALUE } from '../../../config/document/sensitive.ts';
import { backUpAndRestore, clientAs, logIn, startWithLegacySchema } from '../../shared/features.ts';
import { long, slow } from '../../shared/long.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { callerOf, linesOf } from './console-requests.ts';

const BINARY = 'data:application/octet-stream;base64,/wAB';

let admin: Client;
/** The console acts with this client. */
let client: Client;
const call = callerOf(createBackend(() => client));

/** Writes keys one by one, and resolves with the last revision. */
async function setAll(prefix: string, values: Readonly<Record<string, string>>): Promise<number> {
  let rev = 0;
  for (const [path, value] of Object.entries(values)) ({ rev } = await admin.set(prefix + path, value));
  return rev;
}

async function setLeased(key: string, value: string): Promise<void> {
  await admin.set(key, value, { lease: (await admin.grant(3_600)).lease });
}

async function storedIn(prefix: string): Promise<Record<string, string | null>> {
  const values: Record<string, string | null> = {};
  for await (const { key, value } of admin.list(prefix, { values: true }))
    values[key.slice(prefix.length)] = value;
  return values;
}

const diffsOf = (changes: readonly KeyChange[]) =>
  Object.fromEntries(changes.map(({ key, diff }) => [key, linesOf(diff)]));
const compare = (from: string, to: string, fromRev = 0, toRev = 0) =>
  call('compare', { from, fromRev, to, toRev });
const planPromote = (source: string, target: string, exclude = '', prune = false) =>
  call('planPromote', { source, target, exclude, prune });
const apply = ({ plan }: { plan: string }, message = '') => call('applyPlan', { plan, message });
const policyOf = async (prefix: string) => (await admin.policies()).find(policy => policy.prefix === prefix);

async function planEdit(prefix: string, edit: (text: string) => string, format = 'yaml') {
  const { text, version } = await call('document', { prefix, format });
  return call('planDocument', { prefix, format, version, text: edit(text) });
}

/** What the form sends after some of its fields were changed. */
async function policyEdit(prefix: string, texts: Partial<PolicyTexts>) {
  const policy = (await call('session', {})).policies.find(view => view.prefix === prefix);
  return { prefix, etag: policy?.etag ?? '', ...policyTextsOf(policy), ...texts };
}

describe(
  'the views of a prefix in the console',
  simulated(() => {
    const cluster = new TestCluster();

    before(async () => {
      await cluster.bootstrap({ nodes: 1 });
      admin = await logIn(cluster, { read: ['/shared/'], write: ['/own/'], limits: { keys: 2 } });
    });
    beforeEach(() => {
      client = admin;
    });
    after(() => cluster.close());

    it("the session has the cluster's id, unless the console was given a name", async () => {
      expect((await call('session', {})).cluster).to.equal((await admin.status()).cluster);
      expect((await createBackend(() => client, 'production').session({})).cluster).to.equal('production');
    });

    describe('comparison', () => {
      slow.it(
        "a layer's base is shown where it has changed, but is no difference between two layers",
        async () => {
          const layer = '/layers/production/';
          const setBase = async (base?: string) =>
            (await admin.set(baseKeyOf(layer), formatBase(layer, base))).rev;
          await setAll('/layers/', { 'production/size': '1', 'staging/size': '1' });
          const rev = await setBase('/layers/common/');
          expect((await compare('/layers/staging/', `only:${layer}`)).changes).to.deep.equal([]);
          await setBase('/layers/shared/');
          const { changes } = await compare(`only:${layer}`, `only:${layer}`, rev);
          expect(changes.map(({ members }) => members)).to.deep.equal([['(base): ../common/ → ../shared/']]);
          await setBase();
          const { entries } = await call('history', { path: layer, isPrefix: true, limit: 3 });
          expect(entries.flatMap(({ members }) => members)).to.deep.equal([
            '(base): ../shared/ → (removed)',
            '(base): ../common/ → ../shared/',
            '(base): ../common/',
          ]);
        },
      );

      it('two prefixes are compared without leased keys and longer names, and binary values by their bytes', async () => {
        await setAll('/cmp/', { same: '1', size: '20', old: 'x', logo: BINARY });
        await setAll('/cmp2/', { same: '1', size: '50', ключ: 'я', logo: BINARY.replace('AB', 'AC') });
        await setLeased('/cmp2/lock', '');
        const { sides, changes, leasedKeys } = await compare('/cmp', '/cmp2');
        const { logo, ...texts } = diffsOf(changes);
        expect(texts).to.deep.equal({
          old: ['removed x'],
          size: ['removed 20', 'added 50'],
          ключ: ['added я'],
        });
        expect(String(logo)).to.match(/^removed \(binary data, 3 bytes.*,added \(binary data, 3 bytes/);
        expect([sides.from, sides.to, leasedKeys]).to.deep.equal(['/cmp/', '/cmp2/', 1]);
        expect(await compare('/none/', '/neither/')).to.include({ isEmpty: true });
      });

      it('either side can be at an earlier revision, but not at a future one', async () => {
        const [first, second] = [await setAll('/past/', { a: '1' }), await setAll('/past/', { a: '2' })];
        const last = await setAll('/past/', { a: '3' });
        expect(diffsOf((await compare('/past/', '/past/', first)).changes)).to.deep.equal({
          a: ['removed 1', 'added 3'],
        });
        const { changes } = await compare('/past/', '/past/', first, second);
        expect(diffsOf(changes)).to.deep.equal({ a: ['removed 1', 'added 2'] });
        expect((await failureOf(compare('/past/', '/past/', last + 1))).message).to.contain(
          `the latest is ${last}`,
        );
      });

      it('a value that only one side marks as sensitive is masked, and is revealed as it was compared', async () => {
        await admin.setPolicy('/one/', { sensitive: ['*/password'] });
        await setAll('/', { 'one/db': '{"password":"secret 1"}', 'other/db': '{"password":"secret 2"}' });
        const comparisons = [await compare('/one/', '/other/'), await compare('/other/', '/one/')];
        await setAll('/other/', { db: 'later' });
        for (const { sides, changes } of comparisons) {
          expect(diffsOf(changes)).to.deep.equal({ db: 'masked' });
          const load = (reveal: boolean) => call('compareValues', { ...sides, path: 'db', reveal });
          expect(await load(false)).to.deep.equal({ state: 'masked' });
          expect(String(linesOf(await load(true))))
            .to.contain('secret 1')
            .and.to.contain('secret 2');
        }
      });
    });

    slow.it('a rollback takes its prefix literally, even if that begins with only:', async () => {
      const rev = await setAll('', { 'only:/literal/a': 'old', '/literal/b': 'old' });
      await setAll('', { 'only:/literal/a': 'new', '/literal/b': 'new' });
      const { changes } = await call('planRollback', { path: 'only:/literal/', isPrefix: true, rev });
      expect(changes.map(({ key }) => key)).to.deep.equal(['only:/literal/a']);
    });

    describe('promotion', () => {
      it('the diff that was shown is written in one revision, even if the source has changed since', async () => {
        await setAll('/src/', { size: '50', logo: BINARY, 'db/host': 'staging' });
        await setAll('/dst/', { size: '20', old: 'x', 'db/host': 'production' });
        await setLeased('/dst/lock', 'held');
        const preview = await planPromote('/src', '/dst', 'db/*, typo', true);
        expect(preview).to.deep.include({
          leasedKeys: 1,
          warnings: ['The excluded pattern typo matches no key.'],
        });
        const plan = await admin.planPromote('/src/', '/dst/', { exclude: ['db/*'], prune: true });
        expect(preview.diffId).to.equal(await plan.diffId());
        const rev = await setAll('/src/', { size: 'unreviewed', extra: 'unreviewed' });
        expect(await apply(preview, 'release 12')).to.deep.equal({ rev: rev + 1 });
        expect(await storedIn('/dst/')).to.deep.equal({
          size: '50',
          logo: BINARY,
          'db/host': 'production',
          lock: 'held',
        });
        expect((await admin.history('/dst/size')).events.at(-1)).to.include({ message: 'release 12' });
        expect((await failureOf(apply(preview))).message).to.contain('expired');
      });

      it('nothing is written if the target has changed since the diff', async () => {
        await setAll('/', { 'new/a': '1', 'raced/a': '0' });
        const preview = await planPromote('/new/', '/raced/');
        await setAll('/raced/', { b: 'theirs' });
        expect(await failureOf(apply(preview))).to.include({ code: 'CONFLICT' });
        expect(await storedIn('/raced/')).to.deep.equal({ a: '0', b: 'theirs' });
      });

      it('a pattern that repeats the prefix is rejected, since it would exclude nothing', async () => {
        const failure = await failureOf(planPromote('/new/', '/raced/', '/raced/a'));
        expect(failure).to.include({ code: 'BAD_REQUEST' });
        expect(failure.message).to.contain('write a instead of /raced/a');
      });

      it('a value that the source has marked as sensitive since the plan was made is masked', async () => {
        await setAll('/guarded/', { token: 'secret' });
        const { plan } = await planPromote('/guarded/', '/open/');
        await admin.setPolicy('/guarded/', { sensitive: ['token'] });
        const load = async (reveal: boolean) =>
          linesOf(await call('planDiff', { plan, key: '/open/token', reveal }));
        expect([await load(false), await load(true)]).to.deep.equal(['masked', ['added secret']]);
      });
    });

    describe('document', () => {
      slow.it(
        'an edit lists each value whose type changes, and takes a string in quotes for text',
        async () => {
          const outline = '{"version":"string"}';
          const values = {
            logo: BINARY,
            port: '80',
            size: '1',
            version: '1.0',
            '.raftline-outline': outline,
          };
          await setAll('/retyped/', values);
          const edited = `logo: "${BINARY.slice(0, -1)}"\nport: 8O\nsize: 2\nversion: next\nadded: 1\n`;
          expect((await planEdit('/retyped/', () => edited)).typeChanges).to.deep.equal([
            'of /retyped/logo from binary data to text',
            'of /retyped/port from a number to text',
          ]);
          const requoted = await planEdit('/retyped/', text => text.replace('1.0', '2.0'));
          expect(requoted).to.deep.include({ typeChanges: [] });
        },
      );

      long.it(
        'an edit is one revision, and leaves masked, leased and binary values as they are',
        async () => {
          await admin.setPolicy('/doc/', { sensitive: ['db/password'] });
          const untouched = { 'db/password': 'secret', logo: BINARY, имя: '007' };
          await setAll('/doc/', { ...untouched, 'db/port': '5432', old: 'x' });
          await setLeased('/doc/lock', 'held');
          for (const format of ['yaml', 'json']) {
            const document = await call('document', { prefix: '/doc/', format });
            expect(document.text)
              .to.contain(KEPT_VALUE)
              .and.not.to.match(/secret|held/);
            expect(document.omissions.join()).to.contain('/doc/lock');
            expect((await planEdit('/doc/', text => text, format)).changes).to.deep.equal([]);
          }
          const preview = await planEdit('/doc/', text =>
            text.replace('5432', '6432').replace('old: x', 'new: y'),
          );
          const { rev } = await admin.get('/doc/old');
          expect(await apply(preview)).to.deep.equal({ rev: rev + 1 });
          expect(await storedIn('/doc/')).to.deep.equal({
            ...untouched,
            'db/port': '6432',
            new: 'y',
            lock: 'held',
          });
        },
      );

      slow.it('a masked value can be replaced, and its mask is never stored', async () => {
        await admin.setPolicy('/masks/', { sensitive: ['token'] });
        await setAll('/masks/', { token: 'secret 1' });
        for (const text of [`renamed: ${KEPT_VALUE}`, `token: ${KEPT_VALUE}x`, `token: ["${KEPT_VALUE}"]`])
          expect(await failureOf(planEdit('/masks/', () => text)), text).to.include({ code: 'BAD_REQUEST' });
        const preview = await planEdit('/masks/', () => 'token: secret 2');
        expect(JSON.stringify(preview)).not.to.contain('secret');
        await apply(preview);

        const opened = { prefix: '/masks/', format: 'yaml' };
        const { text, version } = await call('document', opened);
        await admin.removePolicy('/masks/');
        await apply(await call('planDocument', { ...opened, version, text: `${text}size: 1\n` }));
        expect(await storedIn('/masks/')).to.deep.equal({ size: '1', token: 'secret 2' });
      });

      it('a change since the document was opened or reviewed is a conflict', async () => {
        await setAll('/both/', { a: '1' });
        const opened = { prefix: '/both/', format: 'yaml' };
        const { version, rev } = await call('document', opened);
        const review = () => call('planDocument', { ...opened, version, text: 'a: 2' });
        const preview = await review();
        await setAll('/both/', { b: 'theirs' });
        expect(await failureOf(review())).to.include({ code: 'CONFLICT' });
        expect(await failureOf(apply(preview))).to.include({ code: 'CONFLICT' });
        expect(diffsOf((await compare('/both/', '/both/', rev)).changes)).to.deep.equal({
          b: ['added theirs'],
        });
      });

      long.it('a review names a syntax error, and the violations of the whole document', async () => {
        await setAll('/valid/', { host: 'a', port: '1' });
        await admin.setPolicy('/valid/', {
          schema: { required: ['host'], properties: { port: { type: 'integer' } } },
        });
        expect((await failureOf(planEdit('/valid/', () => 'host: a\nport: [1'))).message).to.contain(
          'line 2',
        );
        expect((await planEdit('/valid/', () => 'port: x')).rejections).to.have.members([
          '/valid/port must be integer (rule "type")',
          '/valid/host is required (rule "required")',
        ]);
        expect(await failureOf(call('document', { prefix: '/valid/', format: 'xml' }))).to.include({
          code: 'BAD_REQUEST',
        });
      });
    });

    describe('search', () => {
      const search = (prefix: string, text: string) => call('search', { prefix, text });

      it('a text is found literally, at any depth and in any case, but not in binary data', async () => {
        await setAll('/find/', {
          'a/b/url': 'http://PG1.example\n  next',
          near: 'pg1-example',
          'pg1.': '',
          logo: BINARY,
          ru: 'İ Привет',
        });
        await setAll('/finder/', { outside: 'pg1.' });
        await setLeased('/find/lock', `${'😀'.repeat(20)}xpg1.`);
        expect((await search('/find/', 'pg1.')).matches).to.deep.equal([
          { key: '/find/a/b/url', isLeased: false, before: 'http://', text: 'PG1.', after: 'example next' },
          { key: '/find/lock', isLeased: true, before: `…${'😀'.repeat(11)}x`, text: 'pg1.', after: '' },
        ]);
        expect((await search('/find/', 'пРИ')).matches[0]).to.include({ before: 'İ ', text: 'При' });
        expect(await search('/find/', 'base64')).to.deep.include({ matches: [], binaryValues: 1 });
        expect(await failureOf(search('/find/', ''))).to.include({ code: 'BAD_REQUEST' });
      });

      it('the reply to a correct guess of a masked value equals that to a wrong one', async () => {
        await admin.setPolicy('/guess/', { sensitive: ['token', '*/password'] });
        await setAll('/guess/', { token: 'hunter2', db: '{"password":"hunter2"}' });
        const wrong = await search('/', 'hunter3');
        expect(await search('/', 'hunter2')).to.deep.equal(wrong);
        expect(await search('/guess/', 'hunter')).to.deep.equal({
          matches: [],
          hasMore: false,
          maskedValues: 2,
          encryptedValues: 0,
          binaryValues: 0,
        });
      });

      long.it('a search reads all pages of a prefix, and says if it has more matches', async () => {
        const values = new Map(Array.from({ length: 1_001 }, (_, index) => [`a${index}`, 'common']));
        await (await admin.planUpdate('/many/', values.set('z', 'rare'))).apply();
        expect((await search('/many/', 'rare')).matches).to.have.length(1);
        expect(await search('/many/', 'common')).to.include({ hasMore: true });
        const { changes, omittedChanges } = await compare('/none/', '/many/');
        expect(changes.length + omittedChanges).to.equal(values.size);
        await admin.remove({ prefix: '/many/' });
      });
    });

    describe('policy', () => {
      slow.it(
        'a policy is created, changed and removed, and a review shows what changes and what is lost',
        async () => {
          await setAll('/pol/', { size: '900' });
          const schema = '{\n"properties": {"size": {"maximum": 500, "x-order": 1}}}';
          const creation = await policyEdit('/pol/', { keepVersions: '5', sensitive: 'a, b\n\nc/*', schema });
          expect((await call('reviewPolicy', creation)).warnings).to.deep.equal([
            'The schema rejects the current value of 1 key, which stays until you write or remove it.',
            '/pol/size must be <= 500 (rule "maximum")',
            'no stored key matches "a", "b" and "c/*" yet.',
            'These keywords have no effect: "x-order" (line 2).',
          ]);
          expect(await policyOf('/pol/')).to.equal(undefined);
          await call('savePolicy', creation);
          expect(await policyOf('/pol/')).to.deep.include({ keepVersions: 5, sensitive: ['a', 'b', 'c/*'] });
          expect((await call('violations', { prefix: '/pol/' })).violations).to.deep.equal([
            '/pol/size must be <= 500 (rule "maximum")',
          ]);

          const change = await policyEdit('/pol/', { keepVersions: '2' });
          const { changes, warnings } = await call('reviewPolicy', change);
          expect(changes.map(({ setting, diff }) => [setting, linesOf(diff)])).to.deep.equal([
            ['keepVersions', ['removed 5', 'added 2']],
          ]);
          expect(warnings.join()).to.contain('discarded');
          await call('savePolicy', await policyEdit('/pol/', { sensitive: '' }));
          expect(await policyOf('/pol/')).to.have.keys('prefix', 'keepVersions', 'schema');
          await call('savePolicy', await policyEdit('/pol/', policyTextsOf()));
          expect(await policyOf('/pol/')).to.equal(undefined);
        },
      );

      it('an empty form keeps the settings that it has no field for, and says so', async () => {
        for (const other of [{ keepLeased: false }, { partial: true }, { pinned: ['a'] }]) {
          await admin.setPolicy('/rest/', { keepVersions: 5, ...other });
          const edit = await policyEdit('/rest/', policyTextsOf());
          expect((await call('reviewPolicy', edit)).warnings.join()).to.contain(
            `keeps its other settings: ${Object.keys(other)}.`,
          );
          await call('savePolicy', edit);
          expect(await policyOf('/rest/')).to.deep.equal({ prefix: '/rest/', ...other });
          await admin.removePolicy('/rest/');
        }
      });

      it('a faulty form is not saved, and all problems of its schema are reported with their lines', async () => {
        const faulty = await policyEdit('/faulty/', {
          keepVersions: '0',
          schema: '{\n"maximun": 5,\n"type": "text"}',
        });
        expect((await call('reviewPolicy', faulty)).rejections.join('\n')).to.match(
          /kept versions.*\n.*line 2.*\n.*line 3/,
        );
        const others = [{ schema: '{' }, { sensitive: '/faulty/token' }];
        for (const edit of [
          faulty,
          ...(await Promise.all(others.map(texts => policyEdit('/faulty/', texts)))),
        ])
          expect(await failureOf(call('savePolicy', edit))).to.include({ code: 'BAD_REQUEST' });
        expect(await policyOf('/faulty/')).to.equal(undefined);
      });

      slow.it('the review of a schema names the stored values that it rejects', async () => {
        await setAll('/strict/', { port: 'eighty', size: '1' });
        const warningsOf = async (schema: object) =>
          (await call('reviewPolicy', await policyEdit('/strict/', { schema: JSON.stringify(schema) })))
            .warnings;
        const integer = { type: 'integer' };
        expect(await warningsOf({ properties: { size: integer } })).to.deep.equal([]);
        const warnings = await warningsOf({ properties: { port: integer }, required: ['host'] });
        expect(warnings.join('\n'))
          .to.include('rejects the current value of 2 keys')
          .and.match(/\/strict\/port .*"type"/)
          .and.include('/strict/host is required');
      });

      it('a policy that has changed since it was read is not overwritten', async () => {
        const edit = await policyEdit('/contested/', { sensitive: 'mine' });
        await admin.setPolicy('/contested/', { sensitive: ['theirs,too'] });
        expect(await failureOf(call('savePolicy', edit))).to.include({ code: 'CONFLICT' });
        await call('savePolicy', await policyEdit('/contested/', { sensitive: 'theirs,too\nmine' }));
        expect((await policyOf('/contested/'))?.sensitive).to.deep.equal(['theirs,too', 'mine']);
      });

      it('no violation names a member of a masked value', async () => {
        const schema = {
          properties: { users: { type: 'object', additionalProperties: { type: 'integer' } } },
        };
        const { rev } = await admin.set('/members/users', '{"secret":"x"}');
        const early = await planPromote('/members/', '/strict/');
        await admin.setPolicy('/members/', { sensitive: ['users'] });
        await admin.setPolicy('/strict/', { schema });
        await admin.setPolicy('/members/', { schema });
        expect((await admin.validate('/members/'))[0]?.reason).to.contain('secret');
        const sentences = [
          (await failureOf(apply(early))).message,
          ...(await call('violations', { prefix: '/members/' })).violations,
        ];
        await admin.set('/members/users', '{}');
        sentences.push(
          ...(await call('planRollback', { path: '/members/', isPrefix: true, rev })).rejections,
        );
        const hidden = (prefix: string) =>
          `${prefix}users has a sensitive value that the schema rejects (rule "type")`;
        expect(sentences).to.deep.equal(['/strict/', '/members/', '/members/'].map(hidden));
      });

      slow.it('a key has the description, range and choices of all its schemas', async () => {
        const properties = {
          size: { $ref: '#/$defs/count', description: 'Rows per page', maximum: 500 },
          ratio: { type: 'number', minimum: 0, exclusiveMinimum: true },
          'log/level': { title: 'Log level', enum: ['debug', 'info', 'warn'] },
          mode: { oneOf: [{ const: 1 }, { const: 'auto' }] },
          tls: { type: 'boolean' },
          host: { anyOf: [{ type: 'string', pattern: '^pg' }, { type: 'null' }] },
        };
        const $defs = { count: { type: 'integer', minimum: 1 } };
        await admin.setPolicy('/rules/', { schema: { properties, $defs, additionalProperties: false } });
        await admin.setPolicy('/rules/log/', {
          schema: { properties: { level: { enum: ['warn', 'info', 'off'] } } },
        });
        const rules = (path: string) => call('rules', { key: `/rules/${path}` });
        expect((await rules('size')).descriptions).to.deep.equal(['Rows per page']);
        expect((await rules('size')).limits).to.deep.equal(['integer', 'at least 1', 'at most 500']);
        expect((await rules('ratio')).limits).to.deep.equal(['number', 'above 0']);
        expect(await rules('log/level')).to.deep.include({
          descriptions: ['Log level'],
          choices: ['info', 'warn'],
        });
        expect((await rules('mode')).choices).to.deep.equal(['1', 'auto']);
        expect((await rules('tls')).choices).to.deep.equal(['true', 'false']);
        expect((await rules('host')).limits).to.deep.equal(['string or null', 'pattern ^pg']);
        expect((await rules('typo')).limits).to.deep.equal(['the schema does not allow this key']);
        expect(await call('rules', { key: '/rules' })).to.deep.equal({
          descriptions: [],
          limits: [],
          choices: [],
        });
      });
    });

    describe('with the permissions of a user', () => {
      before(() => setAll('/shared/', { a: '1', b: '2', c: '3' }));
      beforeEach(() => {
        client = clientAs(cluster, 'app');
      });

      it('no view reads other keys, and only an administrator changes a policy', async () => {
        expect(await call('session', {})).to.include({ canSetPolicies: false });
        const requests = [
          () => compare('/shared/', '/other/'),
          () =>
            call('compareValues', {
              from: '/other/',
              fromRev: 0,
              to: '/own/',
              toRev: 0,
              path: 'db',
              reveal: true,
            }),
          () => planPromote('/other/', '/own/'),
          () => call('document', { prefix: '/', format: 'yaml' }),
          () => call('search', { prefix: '/', text: 'a' }),
          () => call('violations', { prefix: '/other/' }),
          async () => call('savePolicy', await policyEdit('/own/', { keepVersions: '1' })),
        ];
        for (const request of requests)
          expect(await failureOf(request()), String(request)).to.include({ code: 'DENIED' });
        await admin.setPolicy('/other/', { schema: { properties: { db: { description: 'private' } } } });
        expect((await call('rules', { key: '/other/db' })).descriptions).to.deep.equal([]);
      });

      slow.it(
        'a review names a missing permission or an exceeded quota, and the change is then rejected',
        async () => {
          const denied = await planEdit('/shared/', () => 'a: 9');
          expect(denied.rejections).to.have.length(1);
          expect(await failureOf(apply(denied))).to.include({ code: 'DENIED' });
          const tooMany = await planPromote('/shared/', '/own/');
          expect(tooMany.rejections.join()).to.contain('quota of user app');
          expect(await failureOf(apply(tooMany))).to.include({ code: 'LIMIT_REACHED' });
          await apply(await planPromote('/shared/', '/own/', 'c'));
          expect(await storedIn('/own/')).to.deep.equal({ a: '1', b: '2' });
        },
      );
    });
  }),
);

long.describe(
  'the views of a prefix after a restore',
  simulated(() => {
    const cluster = TestCluster.forSuite({ nodes: 1 });

    it('a diff from before the restore is not applied, and the views work on the restored keys', async () => {
      [admin, client] = [cluster.client(), cluster.client()];
      await admin.setPolicy('/a/', { sensitive: ['token'] });
      await setAll('/a/', { token: 'secret', size: '1' });
      const outdated = await planPromote('/a/', '/b/');
      admin = await backUpAndRestore(cluster);
      await setAll('/b/', { size: '2' });
      await failureOf(apply(outdated));
      client = admin;
      expect(diffsOf((await compare('/b/', '/a/')).changes)).to.deep.equal({
        size: ['removed 2', 'added 1'],
        token: 'masked',
      });
      await apply(await planEdit('/a/', text => text.replace('size: 1', 'size: 3')));
      expect(await storedIn('/a/')).to.deep.equal({ size: '3', token: 'secret' });
    });

    it('a schema of version 0.5.0 describes its keys, and keeps its meaning when another setting is saved', async () => {
      const schema = { properties: { size: { type: 'integer', description: 'Rows' } } };
      admin = await startWithLegacySchema(cluster, '/legacy/', schema);
      client = admin;
      await apply(await planEdit('/legacy/', () => 'size: 5'));
      expect(await call('rules', { key: '/legacy/size' })).to.deep.include({
        descriptions: ['Rows'],
        limits: ['integer'],
      });
      await call('savePolicy', await policyEdit('/legacy/', { keepVersions: '3' }));
      expect(await policyOf('/legacy/')).to.include({ keepVersions: 3, legacySchema: true });
      const { warnings } = await call('reviewPolicy', await policyEdit('/legacy/', { schema: '{}' }));
      expect(warnings.join()).to.contain('standard meaning');
    });
  }),
);
