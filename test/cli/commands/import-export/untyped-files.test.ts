import { expect } from 'chai';
import { long, slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { Importing } from './importing.ts';

describe(
  'a file without types',
  simulated(() => {
    const p = new Importing();
    const properties = async () =>
      (await p.output('render', '/p/', '--format=properties')).split('\n').slice(0, -1);

    for (const file of ['a.env', 'a.ini', 'a.properties'])
      long.unless(file === 'a.env')(
        `records a text of ${file} as a string if a guess would change it`,
        async () => {
          const strings = { CHART: '1.10', BUILD: '1234e56', ID: '100000000000000000000', RATE: '0.50' };
          const guessed = { PORT: 8080, SHARE: 0.5, DEBUG: false };
          const lines = Object.entries({ ...strings, ...guessed }).map(([name, text]) => `${name}=${text}\n`);
          expect(await p.import(file, lines.join(''))).to.equal('');
          expect(await p.rendered()).to.deep.equal({ ...strings, ...guessed });
        },
      );

    slow.it('gets no outline if every guess keeps its text', async () => {
      await p.import('a.env', 'PORT=8080\nHOST=pg\nZONES=[1]');
      expect(await p.outlined()).to.deep.equal([]);
    });

    slow.it('leaves a type to the schema or the stored outline', async () => {
      await p.import('a.yaml', 'RATE: 1.5');
      await p.client.setPolicy('/p/', { schema: { properties: { SHARE: { type: 'number' } } } });
      for (const flags of [[], ['--prune']]) {
        await p.import('a.env', 'RATE=0.50\nSHARE=0.50\nTAG=0.50', ...flags);
        expect(await p.rendered()).to.deep.equal({ RATE: 0.5, SHARE: 0.5, TAG: '0.50' });
      }
    });

    slow.it('gives back a property whose value is JSON', async () => {
      const lines = ['gcp.claims={"id"\\:"7"}', 'gcp.none=null', 'gcp.zones=[1]'];
      expect(await p.import('a.properties', lines.join('\n'))).to.equal('');
      expect((await properties()).map(line => line.replace('":"', '"\\:"'))).to.deep.equal(lines);
    });

    slow.it('keeps the loggers and the quoted names beside a recorded string', async () => {
      await p.store({ 'log/web/auth': 'WARN', cache: 'on' });
      const lines = ['log=INFO', 'log.web=DEBUG', 'log.version=1.10', 'cache.v=1.10', 'q."a.b".v=1.10'];
      await p.import('a.properties', lines.join('\n'));
      expect(await properties()).to.have.members([...lines, 'log.web.auth=WARN', 'cache=on']);
    });

    describe('with a shorter list of properties', () => {
      const SERVERS = ['a.db[0].host=x', 'a.db[0].port=1', 'a.db[1].host=y', 'a.db[1].port=2'];

      for (const [rule, stored, file, kept = []] of [
        ['removes the tail', ['hosts[0]=a', 'hosts[1]=b', 'hostsX=c'], ['hosts[0]=n'], ['hostsX=c']],
        ['removes whole items', SERVERS, ['a.db[0].host=y', 'a.db[0].port=2']],
        ['removes the tail inside an item', ['u[0].roles[0]=a', 'u[0].roles[1]=b'], ['u[0].roles[0]=b']],
        ['replaces items by one value', ['hosts[0]=a', 'hosts[1]=b'], ['hosts=']],
        ['replaces one value by items', ['hosts=a,b'], ['hosts[0]=a']],
        ['changes one later item', SERVERS, ['a.db[1].port=3'], SERVERS.slice(0, 3)],
        ['changes one member of the only item', SERVERS.slice(0, 2), ['a.db[0].port=3'], SERVERS.slice(0, 1)],
        ['keeps the other entries of a map', ['code[0]=a', 'code[404]=b'], ['code[0]=n'], ['code[404]=b']],
      ] as [string, string[], string[], string[]?][])
        slow.it(rule, async () => {
          for (const lines of [stored, file]) await p.import('a.properties', lines.join('\n'));
          expect(await properties()).to.have.members([...file, ...kept]);
        });

      slow.it('is refused if it has only a part of an item, unless the rest is a secret', async () => {
        await p.import('a.properties', SERVERS.join('\n'));
        expect(await p.refusalOf('a.properties', 'a.db[0].host=x')).to.include(
          'also lacks "/p/a/db[0]/port"',
        );
        await p.client.setPolicy('/p/', { sensitive: ['*/port'] });
        await p.import('a.properties', 'a.db[0].host=x');
        expect(await p.stored()).to.deep.equal({ 'a/db[0]/host': 'x', 'a/db[0]/port': '1' });
      });
    });
  }),
);
