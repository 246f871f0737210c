import { expect } from 'chai';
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
      const run = () => cluster.run('import', file, '--prefix=/p/', '--exact', '--keep-secrets');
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
      slow.it(`a token that ${fault} stays text, with a warning`, async () => {
        const [key, token] = [`/p/${name}`, await create()];
        const imported = await cluster.run(
          'import',
          cluster.write('app.yaml', `${name}: ${token}`),
          '--prefix=/p/',
        );
        for (const { status, err } of [imported, await set(key, token)]) {
          expect(err).to.include(`warning: readers of "${key}" get the text of a token`);
          expect(status).to.equal(0);
        }
        expect(await read(key)).to.equal(token);
      });

    slow.it('set keeps a final newline, and warns of it only in a secret of one line', async () => {
      for (const line of ['hunter2\n', 'hunter2\r\n']) {
        expect((await set('/p/pin', line)).err)
          .to.include('final newline')
          .and.not.include('hunter2');
        expect(await read('/p/pin')).to.equal(line);
      }
      for (const text of ['hunter2', 'two\nlines\n', '{"a":1}\n'])
        expect(await set('/p/pin', text), text).to.include({ err: '' });
      expect(await set('/p/host', 'pg\n')).to.include({ err: '' });
    });
  }),
);
