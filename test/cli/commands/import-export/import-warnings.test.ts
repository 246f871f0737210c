import { expect } from 'chai';
import { long } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

describe(
  'a file that its application will read differently after an import',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });

    async function warningsOf(name: string, text: string, ...flags: string[]): Promise<string[]> {
      const { status, err } = await cluster.run(
        'import',
        cluster.write(name, text),
        '--prefix',
        '/app/',
        ...flags,
      );
      expect(status, err).to.equal(0);
      return err.split('\n').slice(0, -1);
    }

    it('a .env file causes one warning for its references, and one for its names in lower case', async () => {
      const text = `smtp__host=mx\nSHOP=Corner\nSENDER="\${SHOP}"\nTitle=\${SHOP:-x}\nPATTERN='\${SHOP}'\nPRICE=$5\nURL=http://$HOST/\nWORD='$HOST'\n`;
      const [references, names, ...others] = await warningsOf('app.env', text);
      expect(references).to.match(/never expanded.*: SENDER, Title, URL$/);
      expect(names).to.match(/--keep-case for smtp__host, Title$/);
      expect(others).to.deep.equal([]);
    });

    it('env --keep-case passes the names as they are, so that they override only the same spelling', async () => {
      const client = cluster.client();
      for (const key of [
        '/a/smtp__host',
        '/a/db/Host',
        '/a/__proto__',
        '/a/1st',
        '/b/SMTP__HOST',
        '/b/db.Host',
      ])
        await client.set(key, key.charAt(1));
      expect(await cluster.run('env', '/a/', '/b/', '--keep-case')).to.include({
        out: '_1st=a\n__proto__=a\ndb_Host=b\nsmtp__host=a\nSMTP__HOST=b\n',
        err: '',
      });
    });

    long.it('--document warns of a Spring profile, unless it is that of all chosen documents', async () => {
      const files = {
        'nested.yaml': ['spring: {config: {activate: {on-profile: "!debug"}}}', '---', 'port: 81'],
        'dotted.yaml': ['spring.config.activate.on-profile: prod', '---', 'port: 81'],
        'app.properties': ['spring.config.activate.on-profile=prod', '#---', 'port=81'],
      };
      for (const [name, [condition, separator, setting]] of Object.entries(files)) {
        await cluster.client().remove({ prefix: '/app/' });
        const text = [condition, separator, setting, separator, condition, setting].join('\n');
        for (const numbers of ['1,2', '2,3'])
          expect((await warningsOf(name, text, '--document', numbers)).join()).to.match(
            /spring.config.activate.on-profile of one document now applies to all/,
          );
        for (const numbers of ['1', '1,3'])
          expect(await warningsOf(name, text, '--document', numbers)).to.deep.equal([]);
      }
    });
  }),
);
