import { expect } from 'chai';
import { createBackend } from '../../../../cli/console/backend.ts';
import { generateKeyPair } from '../../../../client/age/age.ts';
import { createToken } from '../../../../client/tooling/apply/tokens.ts';
import { slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

describe(
  'a secret that is written without apply',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let identity: string;
    let recipient: string;

    beforeEach(async () => {
      ({ secretKey: identity, recipient } = await generateKeyPair());
      // The text of a token is too long for this schema.
      const user = { properties: { password: { maxLength: 20 } } };
      const schema = { properties: { db: user, users: { items: user } } };
      await cluster
        .client()
        .setPolicy('/p/', { schema, encrypt: ['*password', 'pin'], recipients: [recipient] });
    });

    const read = async (key: string) => (await cluster.client(cluster.ids, { identity }).get(key)).value;
    const set = (key: string, input: string, ...flags: string[]) =>
      cluster.launch('set', key, '-', ...flags).finish(input);

    slow.it('set stores the secret of a token, and --if-changed recognises it', async () => {
      const line = `${await createToken('hunter2', [recipient], false)}\n`;
      expect(await set('/p/db/password', line)).to.include({ status: 0, err: '' });
      expect(await read('/p/db/password')).to.equal('hunter2');
      expect((await set('/p/db/password', line, '--if-changed')).out).to.include('has this value already');
    });

    slow.it('import stores the secrets of tokens with their types, and only once', async () => {
      await set('/p/db/password', 'old');
      const [inKey, inList] = [
        await createToken('1234', [recipient], false),
        await createToken('1234', [recipient], true),
      ];
      const file = cluster.write('app.yaml', `db: {password: ${inKey}}\nusers: [{password: ${inList}}]`);
      const run = () => cluster.run('import', file, '--prefix=/p/');
      expect(await run()).to.include({ status: 0, err: '' });
      expect(await read('/p/db/password')).to.equal('1234');
      expect(await read('/p/users')).to.equal('[{"password":"1234"}]');
      const { rev } = await cluster.client().ping();
      await run();
      expect(await cluster.client().ping()).to.include({ rev });
    });

    for (const [fault, name, create] of [
      [
        'is for other recipients',
        'pin',
        async () => createToken('a', [(await generateKeyPair()).recipient], false),
      ],
      ['is cut off', 'pin', async () => (await createToken('a', [recipient], false)).slice(0, -9)],
      ['was made for a list', 'pin', () => createToken('1', [recipient], true)],
      ['is not at an encrypted path', 'url', () => createToken('a', [recipient], false)],
    ] as const)
      slow.it(`set, txn and import refuse a token that ${fault}`, async () => {
        const [key, value] = [`/p/${name}`, await create()];
        await set(key, 'hunter2');
        const txn = (branch: string) =>
          cluster.run('txn', JSON.stringify({ then: [], [branch]: [{ op: 'set', key, value }] }));
        const imported = await cluster.run(
          'import',
          cluster.write('app.yaml', `${name}: ${value}`),
          '--prefix=/p/',
        );
        for (const { status, err } of [
          imported,
          await set(key, value),
          await txn('then'),
          await txn('else'),
        ]) {
          expect(err).to.include(`readers of "${key}" would get the text of a token`);
          expect(status).to.equal(2);
        }
        expect(await read(key)).to.equal('hunter2');
      });

    slow.it('the console rejects a token that does not fit, in its review and when it saves', async () => {
      const backend = createBackend(() => cluster.client());
      const write = { key: '/p/url', value: await createToken('a', [recipient], false), mod: 0 };
      const { rejections } = await backend.review({ ...write, reveal: false });
      expect(rejections.join()).to.include('would get the text of a token');
      const error = await backend.save({ ...write, keepLease: false, message: '' }).catch(String);
      expect(error).to.include('would get the text of a token');
      expect(await read('/p/url')).to.equal(null);
    });

    slow.it('the JSON lines of an export may have any token, with a warning', async () => {
      const line = { key: '/p/url', value: await createToken('a', [recipient], false) };
      const { err } = await cluster.run('import', cluster.write('keys.ndjson', JSON.stringify(line)));
      expect(err).to.include('warning: readers of "/p/url" get the text of a token');
      expect(await read('/p/url')).to.equal(line.value);
    });

    slow.it('a value that has a token already can still be changed', async () => {
      const token = await createToken('a', [recipient], false);
      await cluster.client().set('/p/mail', JSON.stringify({ example: token, port: 25 }));
      expect(await set('/p/mail', JSON.stringify({ example: token, port: 587 }))).to.include({
        status: 0,
        err: '',
      });
    });

    slow.it('set drops the line end of a secret of one line, and of nothing else', async () => {
      await cluster.client().setPolicy('/p/', { sensitive: ['key'] });
      for (const [key, input, value, ...flags] of [
        ['/p/pin', 'hunter2\n', 'hunter2'],
        ['/p/pin', 'hunter3\r\n', 'hunter3'],
        ['/p/key', 'hunter2\n', 'hunter2'],
        ['/p/pin', 'hunter2\n', 'hunter2\n', '--bytes'],
        ['/p/pin', 'two\nlines\n', 'two\nlines\n'],
        ['/p/host', 'pg\n', 'pg\n'],
      ] as const) {
        expect(await set(key, input, ...flags), input).to.include({ status: 0, err: '' });
        expect(await read(key)).to.equal(value);
      }
    });

    slow.it('set does not replace a secret by a line end alone', async () => {
      await set('/p/pin', 'hunter2');
      const { status, err } = await set('/p/pin', '\n');
      expect(err).to.include('standard input is empty');
      expect({ status, value: await read('/p/pin') }).to.deep.equal({ status: 2, value: 'hunter2' });
    });

    slow.it('set keeps a line end in an argument, and warns of it in a secret', async () => {
      const { err } = await cluster.run('set', '/p/pin', 'hunter2\n');
      expect(err).to.include('final newline').and.not.include('hunter2');
      expect(await read('/p/pin')).to.equal('hunter2\n');
    });
  }),
);
