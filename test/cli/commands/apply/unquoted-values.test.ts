import { expect } from 'chai';
import { slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { Repository } from './repository.ts';

describe(
  'the unquoted values of a layer',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const repo = new Repository(cluster);
    const rendered = async () =>
      JSON.parse((await cluster.run('render', 'only:/canary/', '--format=json')).out);

    slow.it(
      'stop apply at no and 0644, with each line and both spellings unless the value is sensitive',
      async () => {
        await cluster.client().setPolicy('/', { sensitive: ['*pin'] });
        repo.write({ 'canary.yaml': 'debug: no\nmodes: [0644]\npin: 04711\n' });
        expect(await repo.expectNoWrite(2, 'canary.yaml:1: /canary/debug has an unquoted no'))
          .to.include('write false or "no"')
          .and.match(/canary.yaml:2: .*write 420 or "0644"/)
          .and.match(/canary.yaml:3: .*put it in quotes/)
          .and.not.match(/4711|2505/);
      },
    );

    slow.it('are not shown by apply --check in a list that has an encrypted member', async () => {
      const user = `{name: a, password: ${await repo.token('hunter2')}, pin: 04711}`;
      repo.write({ 'prod.yaml': `db: {host: pg}\nusers: [${user}]\n` });
      const message = await repo.expectNoWrite(
        2,
        'prod.yaml:2: /prod/users has an unquoted value',
        '--check',
      );
      expect(message).not.to.match(/4711|2505/);
    });

    slow.it('pass if they are stored already, which apply --check cannot know', async () => {
      const texts = { '.raftline-outline': '{"mode":"yaml"}', debug: 'no', mode: '0644', list: '["on"]' };
      for (const [path, text] of Object.entries(texts)) await cluster.client().set(`/canary/${path}`, text);
      repo.write({ 'canary.yaml': 'debug: no\nmode: 0644\nlist: [on, new]\n' });
      expect(await repo.run(['apply', '--overwrite'])).to.include({ status: 0 });
      expect(await rendered()).to.deep.equal({ debug: 'no', mode: 420, list: ['on', 'new'] });
      await repo.expectNoWrite(2, 'canary.yaml:2', '--check');
    });

    slow.it('stop apply if a stored string would become a number', async () => {
      repo.write({ 'canary.yaml': 'mode: "0644"\nlist: ["0644"]\n' });
      await repo.apply();
      repo.write({ 'canary.yaml': 'mode: 0644\nlist: [0644]\n' });
      expect(await repo.expectNoWrite(2, 'canary.yaml:1')).to.include('canary.yaml:2');
    });

    slow.it('stay bare, as do names, even if only their quotes change', async () => {
      for (const text of ['"404": "1,000"\n', '404: 1,000\n', '"404": 1,000\n']) {
        repo.write({ 'canary.yaml': text });
        await repo.apply();
        expect((await cluster.run('render', 'only:/canary/', '--format=yaml')).out).to.equal(text);
      }
    });

    slow.it('are strings where the schema allows nothing else', async () => {
      const schema = { additionalProperties: { type: 'string' }, properties: { size: {}, db: {} } };
      repo.write({
        'schema.json': JSON.stringify(schema),
        'canary.yaml': 'tag: 1.10\nzip: 01234\nbanner:\n',
      });
      await repo.apply('--check');
      await repo.apply();
      expect(await rendered()).to.deep.equal({ tag: '1.10', zip: '01234', banner: '' });
    });

    slow.it('keep their text in a properties file, if a guess would change it', async () => {
      repo.write({ 'app.properties': 'claims={"id":"7"}\ntag=1.10\nport=80' });
      repo.replace('raftline.yaml', 'canary.yaml', 'app.properties');
      await repo.apply();
      expect(await rendered()).to.deep.equal({ claims: '{"id":"7"}', tag: '1.10', port: 80 });
    });
  }),
);
