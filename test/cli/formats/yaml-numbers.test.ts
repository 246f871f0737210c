import { spawnSync } from 'node:child_process';
import { expect } from 'chai';
import { parse as parseYaml } from 'yaml';
import { long, slow } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { skip } from '../../shared/skip.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

const FILES = {
  'a.json': {
    text: '{"a":1e-05,"b":1.5e10,"c":-2E+3,"d":1.5e-7,"list":[1e3,{"x":1e3}],"texts":["1e3","17:45:00","1_0","0o7"]}',
    value: {
      a: 1e-5,
      b: 1.5e10,
      c: -2e3,
      d: 1.5e-7,
      list: [1e3, { x: 1e3 }],
      texts: ['1e3', '17:45:00', '1_0', '0o7'],
    },
  },
  'b.toml': {
    text: 'a = 17:45:00\nb = 00:32:00.5\nc = +1e5\ne = 0xFF\nf = 5e+22\nlist = [17:45:00, 1e2]\n',
    value: { a: '17:45:00', b: '00:32:00.5', c: 1e5, e: 255, f: 5e22, list: ['17:45:00', 100] },
  },
};

describe(
  'a number that JSON spells differently',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const commands = {
      import: (file: string) => ['import', file, '--prefix', '/app/'],
      apply: () => [
        'apply',
        '--file',
        cluster.write('raftline.yaml', 'layers:\n  /app/: { file: app.yaml }\n'),
        '--yes',
      ],
    };

    for (const [name, argsFor] of Object.entries(commands)) {
      /** Writes a file to the store, and resolves with the keys that the warning names. */
      async function warnedKeys(text: string): Promise<string[]> {
        const { status, err } = await cluster.run(...argsFor(cluster.write('app.yaml', text)));
        expect(status, err).to.equal(0);
        const [warning = ''] = /the unquoted number.*quote the value/.exec(err) ?? [];
        return warning.match(/\/app\/[\w/]+/g) ?? [];
      }

      slow.it(`gets a warning from ${name} when it is written, and not while it is unchanged`, async () => {
        expect(await warnedKeys('phone: +4912\nsize: 1')).to.deep.equal(['/app/phone']);
        expect((await cluster.run('env', '/app/')).out).to.include('PHONE=+4912');
        expect((await cluster.run('render', '/app/', '--format=json')).out).to.include('"phone": 4912');
        expect(await warnedKeys('phone: +4912\nsize: a')).to.deep.equal([]);
        expect(await warnedKeys('phone: +4913')).to.deep.equal(['/app/phone']);
        expect(await warnedKeys('phone: "+4913"')).to.deep.equal([]);
        expect(await warnedKeys('phone: +4913'), 'only its type changes').to.deep.equal(['/app/phone']);
      });

      slow.it(`is any with a sign, a zero, a base or a separator for ${name}`, async () => {
        const respelled = 'a: { phone: +4930123 }\nb: 08.9\nc: 0xFF\nd: 1_000\n';
        const others = 'e: 0\nf: 0.50\ng: -1\nh: True\ni: 09:30\nj: 0box\nk: "007"\n';
        expect(await warnedKeys(respelled + others)).to.have.members([
          '/app/a/phone',
          '/app/b',
          '/app/c',
          '/app/d',
        ]);
      });
    }
  }),
);

describe(
  'the YAML export of an imported document',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });

    async function exportOf(name: string, text: string): Promise<string> {
      await cluster.run('import', cluster.write(name, text), '--prefix', `/${name}/`);
      return (await cluster.run('export', `/${name}/`, '--format', 'yaml')).out;
    }

    for (const [name, { text, value }] of Object.entries(FILES)) {
      long.it(`has the values of ${name} in YAML 1.2, and imports as the same keys`, async () => {
        const yaml = await exportOf(name, text);
        expect(parseYaml(yaml, { logLevel: 'error' })).to.deep.equal(value);
        const { rev } = await cluster.client().ping();
        const imported = await cluster.run(
          'import',
          cluster.write('again.yaml', yaml),
          '--prefix',
          `/${name}/`,
        );
        expect(imported).to.include({ status: 0 });
        expect(await cluster.client().ping()).to.include({ rev });
      });

      long.it(`has the values of ${name} for PyYAML`, async function () {
        if (spawnSync('python3', ['-c', 'import yaml']).status !== 0) skip(this, 'needs python3 with PyYAML');
        const script = 'import json, sys, yaml; json.dump(yaml.safe_load(sys.stdin), sys.stdout)';
        const input = await exportOf(name, text);
        const { stdout } = spawnSync('python3', ['-c', script], { input, encoding: 'utf8', timeout: 60_000 });
        expect(JSON.parse(stdout)).to.deep.equal(value);
      });
    }

    it('tags a number that YAML 1.1 would take for a string, but not a text that only looks like one', async () => {
      await cluster.client().set('/a.json/commit', '4512e34');
      expect(await exportOf('a.json', '{"rate":1e-05}')).to.equal('rate: !!float 1e-05\ncommit: 4512e34\n');
    });

    const YAML =
      'code: 12E3\ncommit: 4512e34\nlist:\n  - 1e3\nmode: 0o17\nrate: 1e-5\ntagged: !!float 1e-5\n';

    it('prints the numbers of a YAML file as they were written, with or without a tag', async () => {
      expect(await exportOf('a.yaml', YAML)).to.equal(YAML);
    });

    slow.it('an import of the JSON export changes no tag', async () => {
      const text = YAML.replace('mode: 0o17\n', '');
      await exportOf('a.yaml', text);
      const { out } = await cluster.run('export', '/a.yaml/', '--format', 'json');
      const flags = ['--prefix', '/a.yaml/', '--compare'];
      expect(await cluster.run('import', cluster.write('a.json', out), ...flags)).to.include({ status: 0 });
    });

    slow.it('the same numbers from JSON and from YAML have no difference', async () => {
      await exportOf('a.json', '{"rate":1e-05,"list":[1e3]}');
      await exportOf('a.yaml', 'rate: 1e-05\nlist: [1e3]\n');
      expect(await cluster.run('diff', '/a.json/', '/a.yaml/')).to.include({ status: 0 });
      expect(await cluster.run('diff', '/a.yaml/', '/a.json/')).to.include({ status: 0 });
    });

    slow.it('quotes a time from TOML, but not the same text from YAML', async () => {
      expect(await exportOf('a.toml', 'at = 17:45:00')).to.equal('at: "17:45:00"\n');
      expect(await exportOf('a.yaml', 'at: 17:45:00')).to.equal('at: 17:45:00\n');
    });

    slow.it('a TOML time that 0.7.0 stored does not differ from its file', async () => {
      await cluster.client().set('/old/at', '17:45:00');
      await cluster.client().set('/old/.raftline-outline', '{"at":"yaml"}');
      const flags = ['--prefix', '/old/', '--compare'];
      const compared = await cluster.run('import', cluster.write('a.toml', 'at = 17:45:00'), ...flags);
      expect(compared).to.include({ status: 0 });
    });

    it('the id of a diff does not depend on a tag, which 0.7.0 did not record', async () => {
      const dryRun = (name: string, text: string) =>
        cluster.run('import', cluster.write(name, text), '--prefix', '/a/', '--dry-run');
      const [json, yaml] = [await dryRun('a.json', '{"rate":1e-05}'), await dryRun('a.yaml', 'rate: 1e-05')];
      expect(json.err).to.include(/--diff-id \w+/.exec(yaml.err)?.[0] ?? 'an id');
    });

    slow.it('a promotion and a move keep the tag', async () => {
      await exportOf('a.json', '{"rate":1e-05}');
      await cluster.run('promote', '/a.json/', '/b/', '--yes');
      await cluster.run('move', '/b/rate', '/b/speed');
      expect((await cluster.run('export', '/b/', '--format', 'yaml')).out).to.equal('speed: !!float 1e-05\n');
    });
  }),
);
