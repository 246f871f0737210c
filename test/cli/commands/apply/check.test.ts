import { Ajv } from 'ajv';
import { expect } from 'chai';
import { parse } from 'yaml';
import { LAYER_SETTINGS, TOP_SETTINGS } from '../../../../cli/manifest/manifest.ts';
import { readProjectFile } from '../../../examples/runbooks/runbook.ts';
import { slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { FORMATS, Repository } from './repository.ts';

describe(
  'apply --check',
  simulated(() => {
    const repo = new Repository();

    async function expectProblem(text: string) {
      const { status, out, err } = await repo.run(['apply', '--check']);
      expect(err).to.include(`apply: ${text}`).and.not.include('hunter2');
      expect({ status, out }).to.deep.equal({ status: 2, out: '' });
    }
    /** The lines that name a file. */
    async function problems(): Promise<string[]> {
      const { status, err } = await repo.run(['apply', '--check']);
      expect(status, err).to.equal(2);
      return err.split('\n').filter(line => /apply: \w+\.yaml/.test(line));
    }
    const writePassword = (text: string) =>
      repo.write({ 'prod.yaml': `db:\n  host: pg\n  password: ${text}\n` });

    slow.it('accepts a token or null at a secret path', async () => {
      const token = await repo.token('hunter2');
      repo.write({ 'canary.yaml': `password: null\nnote: "encrypted: no"` });
      writePassword(token);
      expect(await repo.apply('--check')).to.equal('3 layers checked: no problems\n');
    });

    for (const [path, pattern, text] of [
      ['pins/0', '*pins/*', 'pins: [TOKEN]'],
      ['licence', 'licence', 'licence: TOKEN'],
      ['users/0/pin', '*users/*/pin', 'users: [{name: a, password: TOKEN, pin: TOKEN}]'],
    ] as const)
      slow.it(`reports a token at ${path} until it has the advised pattern`, async () => {
        repo.write({ 'canary.yaml': text.replaceAll('TOKEN', await repo.token('hunter2')) });
        await expectProblem(
          `canary.yaml:1: /canary/${path} has a token, but matches no pattern, so the nodes would accept plain text in its place; add "${pattern}"`,
        );
        repo.replace('raftline.yaml', "'*password'", `'*password', '${pattern}'`);
        await repo.apply('--check');
      });

    slow.it('reports an inherited token until the layer overrides it or shares a recipient', async () => {
      writePassword(await repo.token('hunter2'));
      repo.replace('raftline.yaml', 'base: /prod/', `base: /prod/, recipients: [${repo.otherRecipient}]`);
      await expectProblem('canary.yaml: /canary/db/password inherits a token from prod.yaml:3');
      for (const db of ['null', `{password: ${await repo.token('hunter2', repo.otherRecipient)}}`]) {
        repo.write({ 'canary.yaml': `db: ${db}` });
        await repo.apply('--check');
      }
      repo.write({ 'canary.yaml': '{}' });
      repo.replace('raftline.yaml', repo.otherRecipient, `${repo.otherRecipient}, ${repo.recipient}`);
      await repo.apply('--check');
    });

    for (const [name, textOf] of Object.entries(FORMATS))
      slow.it(`has advice for a blank secret that ${name} inherits, and that advice works`, async () => {
        const hasNull = /yaml|json/.test(name);
        repo.replace('raftline.yaml', 'prod.yaml', name);
        repo.write({ 'common.yaml': 'password: ""\n', [name]: textOf('X').replace(/.*password.*\n/, '') });
        const remedy = hasNull ? 'set it to null, or' : 'remove that line, or set it here';
        await expectProblem(
          `${name}: /prod/password inherits a blank secret from common.yaml:1; ${remedy} to the token`,
        );
        if (hasNull) repo.write({ [name]: textOf('X').replace(/"?X"?/, 'null') });
        else repo.write({ 'common.yaml': '{}' });
        await repo.apply('--check');
        repo.write({ 'common.yaml': 'password: ""\n', [name]: textOf(await repo.token('hunter2')) });
        await repo.apply('--check');
      });

    for (const text of ['hunter2', '1234', '"null"', '[hunter2]', '(sensitive, not shown)'])
      it(`stops at ${text} in place of a token`, async () => {
        writePassword(text);
        await expectProblem('prod.yaml:3: /prod/db/password matches "encrypt", but is not a token');
      });

    for (const text of ['', '""']) {
      it(`stops at the blank secret "password: ${text}"`, async () => {
        writePassword(text);
        await expectProblem('prod.yaml:3: /prod/db/password is a blank secret');
      });

      slow.it(
        `accepts "password: ${text}" in a base without recipients only if it is overridden`,
        async () => {
          repo.write({ 'common.yaml': `size: 1\npassword: ${text}` });
          await expectProblem('prod.yaml: /prod/password inherits a blank secret from common.yaml:2');
          repo.write({ 'prod.yaml': `password: ${await repo.token('hunter2')}` });
          await repo.apply('--check');
        },
      );
    }

    it('lets a partial layer leave a blank secret to the layers over it', async () => {
      repo.replace('raftline.yaml', 'base: /common/', 'base: /common/, partial: true');
      repo.write({ 'common.yaml': 'size: 1\npassword: ""', 'canary.yaml': 'password: null' });
      await repo.apply('--check');
    });

    it('stops at a secret in a layer without recipients', async () => {
      repo.write({ 'common.yaml': 'size: 1\npassword: hunter2' });
      await expectProblem('common.yaml:2: /common/password is a secret, but /common/ has no recipients');
    });

    for (const [name, textWith] of Object.entries(FORMATS))
      it(`names the line of a plain secret in ${name}`, async () => {
        repo.replace('raftline.yaml', 'canary.yaml', name);
        repo.write({ [name]: textWith('hunter2') });
        await expectProblem(`${name}:3: /canary/password matches`);
      });

    it('names the line of a member of a list', async () => {
      repo.replace('raftline.yaml', 'canary.yaml', 'app.toml');
      repo.write({
        'prod.yaml': 'users:\n- name: a\n- name: b\n  password: hunter2',
        'app.toml': '[[users]]\nname = """\na"""\n[[users]]\npassword = "hunter2"',
      });
      await expectProblem('prod.yaml:4: /prod/users/1/password');
      await expectProblem('app.toml:5: /canary/users/1/password');
    });

    slow.it('stops at a token that is cut off or inside other text, at any path', async () => {
      const token = await repo.token('hunter2');
      for (const text of [token.slice(0, 14), token.slice(0, 60), token.slice(3), `pg://u:${token}@host`]) {
        repo.write({ 'canary.yaml': `licence: ${text}` });
        await expectProblem('canary.yaml:1: /canary/licence has a damaged token');
      }
    });

    it('stops at a token for other recipients', async () => {
      writePassword(await repo.token('hunter2', repo.otherRecipient));
      await expectProblem('prod.yaml:3: /prod/db/password has a token for other recipients');
    });

    slow.it('stops if the token of 1234 moves into or out of a list', async () => {
      repo.write({
        'canary.yaml': `users: [{name: a, password: ${await repo.encrypt('/prod/db/password', '1234')}}]`,
      });
      writePassword(await repo.encrypt('/prod/users/0/password', '1234'));
      await expectProblem('canary.yaml:1: /canary/users/0/password has a token that cannot move');
      await expectProblem('prod.yaml:3: /prod/db/password has a token that cannot move');
    });

    slow.it('advises a pattern if the schema would be applied to ciphertext', async () => {
      repo.write({ 'canary.yaml': `db: {url: ${await repo.token('pg:hunter2')}}` });
      await expectProblem('canary.yaml:1: /canary/db/url has a token, but matches no pattern');
      expect(await problems()).to.have.lengthOf(1);
    });

    describe('reports once', () => {
      const addStaging = () =>
        repo.replace(
          'raftline.yaml',
          'layers:',
          `layers:\n  /staging/: { file: canary.yaml, base: /common/, recipients: [${repo.otherRecipient}] }`,
        );

      for (const [subject, files, problem] of [
        ['a plain secret that a layer inherits', { 'prod.yaml': 'password: hunter2' }, 'is not a token'],
        [
          'a secret in a base without recipients',
          { 'common.yaml': 'size: 1\npassword: hunter2' },
          'no recipients',
        ],
        ['an invalid value in a base', { 'common.yaml': 'size: 500' }, 'must be <= 100'],
        ['a member that several layers lack', { 'common.yaml': '{}' }, '(also for /prod/, /canary/)'],
        [
          'a blank secret that several layers inherit',
          { 'common.yaml': 'size: 1\npassword: ""' },
          '(also for /prod/, /canary/)',
        ],
        ['a line that two layers read', { 'canary.yaml': 'mode: 0644' }, '(also for /canary/)'],
        ['a file that two layers cannot read', { 'canary.yaml': 'a: [' }, '(also for /canary/)'],
      ] as const)
        it(subject, async () => {
          addStaging();
          repo.write({ 'common.yaml': 'size: 1', ...files });
          const found = await problems();
          expect(found).to.have.lengthOf(1);
          expect(found[0]).to.include(problem);
        });

      it('the command that encrypts all plain secrets', async () => {
        repo.write({
          'prod.yaml': 'db: {host: pg, password: hunter2}\nroot-password: hunter2',
          'canary.yaml': 'password: hunter2',
        });
        const { err } = await repo.run(['apply', '--check']);
        expect(err).to.include('3 problems');
        // The run has --file, so the advice needs it too.
        expect(err.match(/secrets encrypt [^;]+;/g)).to.deep.equal([
          'secrets encrypt --write --file raftline.yaml;',
        ]);
      });
    });

    it('reports problems of different kinds in one run', async () => {
      repo.write({ 'canary.yaml': 'password: hunter2\nsize: 500\nmode: 0644' });
      expect(await problems()).to.have.lengthOf(3);
    });

    it('skips the checks that depend on a file which it cannot read, and no others', async () => {
      repo.write({
        'common.yaml': 'password: ""',
        'prod.yaml': 'size: 1\npassword: null\npassword: null',
        'canary.yaml': 'db: {url: other}',
      });
      const found = await problems();
      expect(found).to.have.lengthOf(2);
      expect(found[0]).to.include('prod.yaml: line 3');
      expect(found[1]).to.include('canary.yaml:1: /canary/db/url must match');
    });

    it('warns of a blank file, and counts its warnings', async () => {
      repo.write({ 'canary.yaml': '\n', 'common.yaml': 'size: 1\ndb: {port: 1}\napiKey: hunter2' });
      const { err, ...rest } = await repo.run(['apply', '--check']);
      expect(err).to.include('warning: canary.yaml: the file is blank');
      expect(rest).to.deep.equal({ status: 0, out: '3 layers checked: 2 warnings\n' });
    });

    for (const [rule, name, text, problem] of [
      [
        'a required member that no layer has',
        'prod.yaml',
        '\ndb:\n  pool: 1',
        'prod.yaml:2: merged over common.yaml, /prod/db/host is required',
      ],
      [
        'an invalid value in a partial layer',
        'common.yaml',
        '\nsize: 500',
        'common.yaml:2: /common/size must be <= 100',
      ],
      [
        'a bare name over members of a base',
        'canary.yaml',
        'db:\n#  host: x',
        'canary.yaml:1: /canary/db has no value, but prod.yaml has data there',
      ],
      [
        'the mask of an export',
        'canary.yaml',
        'a: (sensitive, not shown)',
        'canary.yaml:1: /canary/a has the mask',
      ],
      [
        'a second document',
        'canary.yaml',
        'a: 1\n---\na: 2',
        'raftline.yaml:6: canary.yaml: line 2 starts a second document',
      ],
      ['a schema that is not JSON', 'schema.json', '{', 'raftline.yaml:1: schema.json: invalid JSON'],
      ['an invalid schema', 'schema.json', '{"type":"text"}', 'schema.json: '],
      ['a key that is too long', 'canary.yaml', `? ${'k'.repeat(5000)}\n: 1`, 'canary.yaml:1: "key"'],
      ['no layers and no name', 'raftline.yaml', 'layers: {}', 'raftline.yaml:1: "layers" must name a file'],
      ['an empty manifest', 'raftline.yaml', '', 'raftline.yaml: "layers" must name a file'],
    ] as const)
      it(`stops at ${rule}`, async () => {
        repo.write({ [name]: text });
        await expectProblem(problem);
      });

    it('stops at an empty file whose layer has required members', async () => {
      repo.write({ 'common.yaml': '', 'prod.yaml': '' });
      await expectProblem('prod.yaml: merged over common.yaml, /prod/size is required');
    });

    it('lets an explicit null erase the members of a base', async () => {
      repo.write({ 'canary.yaml': 'db: null' });
      await repo.apply('--check');
    });

    for (const [rule, old, text, problem] of [
      [
        'an unknown setting',
        'encrypt:',
        'encrypted:',
        '2: unknown setting "encrypted"; did you mean encrypt?',
      ],
      [
        'a setting of the wrong type',
        'partial: true',
        'keepVersions: 0',
        '4: "keepVersions" must be an integer',
      ],
      [
        'a secret key as a recipient',
        'partial: true',
        'recipients: [AGE-SECRET-KEY-hunter2]',
        '4: "recipients[0]" is a secret key',
      ],
      ['a layer without a file', 'file: canary.yaml, ', '', '6: /canary/ needs a file'],
      ['a blank setting', ' schema.json', '', '1: "schema" has no value'],
      [
        'a setting like no other',
        'encrypt:',
        'zzz:',
        '2: unknown setting "zzz"; the settings here are name,',
      ],
      ['a missing file', 'canary.yaml', 'gone.yaml', '6: gone.yaml'],
      ['overlapping layers', '/canary/', '/prod/canary', '6: /prod/canary/ overlaps /prod/'],
      [
        'a cycle of bases',
        'base: /common/',
        'base: /canary/',
        '6: the bases form a cycle, /prod/ -> /canary/ -> /prod/',
      ],
      [
        'an unknown base',
        'base: /prod/',
        'base: /live/',
        '6: the base /live/ is not a layer; correct its name, or if another repository applies it, replace "base" with "partial: true"',
      ],
      ['a pattern that repeats a prefix', '*password', '/prod/password', '5: patterns are relative'],
    ] as const)
      it(`stops at ${rule} in raftline.yaml`, async () => {
        repo.replace('raftline.yaml', old, text);
        await expectProblem(`raftline.yaml:${problem}`);
      });

    it('lets a layer drop the schema and the patterns', async () => {
      repo.replace('raftline.yaml', 'base: /prod/', 'schema: null, encrypt: []');
      repo.write({ 'canary.yaml': 'size: 500\npassword: test' });
      await repo.apply('--check');
    });

    for (const [pattern, name, path] of [
      ['*password', 'DB_PASSWORD', 'DB_PASSWORD'],
      ['db.password', 'db.password', 'db/password'],
    ] as const)
      it(`stops at a plain ${path}, which the pattern ${pattern} nearly matches`, async () => {
        repo.replace('raftline.yaml', '*password', pattern);
        repo.replace('raftline.yaml', 'canary.yaml', 'app.properties');
        repo.write({ 'app.properties': `${name}=hunter2` });
        await expectProblem(`app.properties:1: /canary/${path} is plain text, and the pattern ${pattern}`);
      });

    it('warns of a likely secret that no pattern matches, but not of a switch', async () => {
      repo.write({ 'common.yaml': 'size: 1\napiKey: hunter2\nusePassword: true' });
      const { status, err } = await repo.run(['apply', '--check']);
      expect(err)
        .to.include('common.yaml:2: /common/apiKey looks like a secret')
        .and.not.match(/hunter2|usePassword/);
      expect(status).to.equal(0);
    });

    for (const [rule, name, text, problem] of [
      ['a plain secret over it', 'canary.yaml', 'dsn: hunter2', 'canary.yaml:1: /canary/dsn matches'],
      ['an invalid value over it', 'canary.yaml', 'size: 500', 'canary.yaml:1: /canary/size must be'],
      [
        'a placeholder in its base',
        'common.yaml',
        'size: 1\ndsn: hunter2',
        'prod.yaml: /prod/dsn inherits a plain secret from common.yaml:2',
      ],
    ] as const)
      it(`applies the settings of one layer to ${rule}`, async () => {
        repo.replace('raftline.yaml', 'schema: schema.json', '');
        repo.replace(
          'raftline.yaml',
          'base: /common/',
          'base: /common/, schema: schema.json, encrypt: [dsn]',
        );
        repo.write({ [name]: text });
        await expectProblem(problem);
      });

    slow.it('has the same settings as the JSON Schema for editors', () => {
      const schema = JSON.parse(readProjectFile('raftline.schema.json'));
      expect(schema.properties).to.have.keys('layers', ...Object.keys(TOP_SETTINGS));
      expect(schema.definitions.layer.properties).to.have.keys(Object.keys(LAYER_SETTINGS));
      expect(new Ajv().validate(schema, parse(String(repo.read('raftline.yaml'))))).to.equal(true);
    });
  }),
);
