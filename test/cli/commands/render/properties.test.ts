import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { quoteIfNeeded } from '../../../../cli/program/output.ts';
import { full, long, slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { skip } from '../../../shared/skip.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

const SPRING_DIRECTORY = join(import.meta.dirname, '../../../../test/cli/commands/render/spring/');
const TOOL_TIMEOUT_MS = 180_000;

interface Case {
  readonly rule: string;
  /** The source files, lowest first. One that starts with `shop:` is YAML, and is imported exactly. */
  readonly layers: readonly string[];
  readonly rendered: string;
  /** The warning, up to its first comma. */
  readonly warning?: string;
}

const CASES: readonly Case[] = [
  {
    rule: 'a logger keeps its children and its parents',
    layers: [
      'shop.levels.com.shop.db=DEBUG\nshop.levels.org=WARN',
      'shop.levels.com.shop=INFO\nshop.levels.org.x=OFF',
    ],
    rendered:
      'shop.levels.com.shop=INFO\nshop.levels.com.shop.db=DEBUG\nshop.levels.org=WARN\nshop.levels.org.x=OFF',
  },
  {
    rule: 'a shorter list replaces the whole list',
    layers: [
      'shop.hosts[0]=a\nshop.hosts[1]=b\nshop.users[0].name=ann\nshop.users[0].roles[0]=admin\nshop.users[1].name=bob',
      'shop.hosts[0]=x\nshop.users[0].name=eve',
    ],
    rendered: 'shop.hosts[0]=x\nshop.users[0].name=eve',
    warning: 'the output lacks "shop.users[0].roles"',
  },
  {
    rule: 'indexes with a gap are the keys of a map, which keeps its other entries',
    layers: ['shop.errors[0]=ok\nshop.errors[404]=missing', 'shop.errors[0]=fine'],
    rendered: 'shop.errors[0]=fine\nshop.errors[404]=missing',
  },
  {
    rule: 'indexes beside other names, or with leading zeros, are the keys of a map too',
    layers: [
      'shop.levels[0]=a\nshop.levels[1]=b\nshop.levels[other]=c\nshop.routes[00]=a\nshop.routes[01]=b',
      'shop.levels[0]=x\nshop.routes[00]=y',
    ],
    rendered:
      'shop.levels[0]=x\nshop.levels[1]=b\nshop.levels[other]=c\nshop.routes[00]=y\nshop.routes[01]=b',
  },
  {
    rule: 'members whose names are indexes in brackets are the keys of a map, even without a gap',
    layers: [
      'shop:\n  errors: {"[0]": ok, "[1]": failed}\n  owners: {"[0]": {name: ann, roles: [a, b]}, "[1]": {name: bob}}',
      'shop:\n  errors: {"[0]": fine}',
      'shop.owners[0].roles[0]=x',
    ],
    rendered:
      'shop.errors[0]=fine\nshop.errors[1]=failed\nshop.owners[0].name=ann\nshop.owners[1].name=bob\nshop.owners[0].roles[0]=x',
  },
  {
    rule: 'such a member keeps the earlier entries of its map, but replaces a YAML list',
    layers: [
      'shop.errors[0]=ok\nshop.errors[1]=failed',
      'shop:\n  hosts: [a, b]',
      'shop:\n  errors: {"[0]": fine}\n  hosts: {"[0]": x}',
    ],
    rendered: 'shop.errors[1]=failed\nshop.errors[0]=fine\nshop.hosts[0]=x',
  },
  {
    rule: 'items and a text with commas replace each other',
    layers: ['shop.hosts[0]=a\nshop.hosts[1]=b\nshop.zones=p,q', 'shop.hosts=x,y\nshop.zones[0]=r'],
    rendered: 'shop.hosts=x,y\nshop.zones[0]=r',
  },
  {
    rule: 'a YAML list and items replace each other',
    layers: [
      'shop:\n  hosts: [a, b]',
      'shop.hosts[0]=x\nshop.zones[0]=p\nshop.zones[1]=q',
      'shop:\n  zones: [r]',
    ],
    rendered: 'shop.hosts[0]=x\nshop.zones[0]=r',
  },
  {
    rule: 'a map with numbers as keys is merged',
    layers: ['shop.errors[404]=gone', 'shop.errors[500]=oops'],
    rendered: 'shop.errors[404]=gone\nshop.errors[500]=oops',
  },
  {
    rule: 'a name in brackets is written as it was',
    layers: [
      'shop.routes[/api/**]=old\nshop.routes[/]=home\nshop.owners[/a/b].name=ann\nshop.levels[com.shop_x]=INFO',
      'shop.routes[/api/**]=new\nshop.routes.[/web/**]=web',
    ],
    rendered:
      'shop.levels[com.shop_x]=INFO\nshop.owners[/a/b].name=ann\nshop.routes[/]=home\nshop.routes[/api/**]=new\nshop.routes[/web/**]=web',
  },
  {
    rule: 'a name with dots overrides the nested one',
    layers: ['shop:\n  server: {port: 8080}', 'shop:\n  server.port: 9090'],
    rendered: 'shop.server.port=9090',
  },
  {
    rule: 'another spelling of a name overrides it only for Spring, from a second document',
    layers: ['shop.server.context-path=/old\nshop.server.port=1', 'shop.server.contextPath=/new'],
    rendered: 'shop.server.context-path=/old\nshop.server.port=1\n#---\nshop.server.contextPath=/new',
  },
  {
    rule: 'the key of a map is the same with and without brackets',
    layers: [
      'shop.levels[a.b_c]=old\nshop.routes.x.y=old\nshop.errors[404]=old',
      'shop.levels.a.b_c=new\nshop.routes[x.y]=new\nshop.errors.404=new',
    ],
    rendered:
      'shop.errors[404]=old\nshop.levels[a.b_c]=old\nshop.routes.x.y=old\n#---\nshop.errors.404=new\nshop.levels.a.b_c=new\nshop.routes[x.y]=new',
  },
  {
    rule: 'keys of a map that differ in case are separate entries',
    layers: ['shop.levels[a.B]=one', 'shop.levels.a.b=two'],
    rendered: 'shop.levels[a.B]=one\nshop.levels.a.b=two',
  },
  {
    rule: 'a list with another spelling replaces the whole list only for Spring',
    layers: ['shop.hosts[0]=a\nshop.hosts[1]=b\nshop.hosts[2]=c', 'shop.Hosts[0]=x\nshop.Hosts[1]=y'],
    rendered: 'shop.hosts[0]=a\nshop.hosts[1]=b\nshop.hosts[2]=c\n#---\nshop.Hosts[0]=x\nshop.Hosts[1]=y',
  },
];

describe(
  'layers rendered as properties',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });

    async function render(
      { layers, warning: text }: Case,
      name: string,
    ): Promise<{ files: string[]; out: string }> {
      const files: string[] = [];
      const prefixes = layers.map((_, index) => `/${name}/${index}/`);
      for (const [index, text] of layers.entries()) {
        const isYaml = text.startsWith('shop:');
        const file = cluster.write(`${name}-${index}.${isYaml ? 'yaml' : 'properties'}`, `${text}\n`);
        const { status, err } = await cluster.run('import', file, '--prefix', prefixes[index] as string);
        // Spring ignores a dot before a bracket, but the import cannot know who will read the file.
        expect({ status, hasWarning: err !== '' }, err).to.deep.equal({
          status: 0,
          hasWarning: !isYaml && text.includes('.['),
        });
        files.push(file);
      }
      const { status, out, err } = await cluster.run('render', ...prefixes, '--format', 'properties');
      const warning = text === undefined ? '' : `raftline: render: warning: ${text}`;
      expect({ status, warning: err.split(',')[0] }).to.deep.equal({ status: 0, warning });
      return { files, out };
    }

    for (const [index, example] of CASES.entries())
      long.unless(index < 2)(example.rule, async () => {
        expect((await render(example, 'app')).out).to.equal(`${example.rendered}\n`);
      });

    it('a file with an activation condition stays one document, with a warning about a second spelling', async () => {
      const layers = ['max-size=1\nspring.config.activate.on-profile=prod', 'maxSize=2'];
      const { out } = await render(
        { rule: '', layers, rendered: '', warning: 'Spring may ignore the override of "max-size"' },
        'app',
      );
      expect(out).to.equal(`${layers.join('\n')}\n`);
    });

    it('a key below a value gives way to another key that has its name', async () => {
      for (const [path, value] of Object.entries({ a: '1', 'a/b': '2', 'a/c': '3', 'a.b': '4' }))
        await cluster.client().set(`/app/${path}`, value);
      const { status, out } = await cluster.run('render', '/app/', '--format', 'properties');
      expect({ status, out }).to.deep.equal({ status: 0, out: 'a=1\na.c=3\na.b=4\n' });
    });

    slow.it('a name in brackets that another value has is spelt step by step instead', async () => {
      await cluster.run('set', '/app/kafka/hosts', '["a"]');
      await cluster.run('set', '/app/kafka/hosts[0]', 'b');
      const { status, out } = await cluster.run('render', '/app/', '--format', 'properties');
      expect({ status, out }).to.deep.equal({ status: 0, out: 'kafka.hosts[0]=a\nkafka[hosts[0]]=b\n' });
    });

    for (const name of ['spring.datasource.url', 'shop.db[0].url'])
      slow.it(`of two keys for ${name}, the later write wins with a warning, also in env`, async () => {
        const [dotted, nested] = [`/app/${name}`, `/app/${name.replaceAll('.', '/')}`];
        async function expectWinner(key: string, value: string): Promise<void> {
          for (const reader of [['render', '--format=properties'], ['env']]) {
            const { out, err } = await cluster.run(...reader, '/app/');
            expect(out.replace(/^.*=/, ''), err).to.equal(`${value}\n`);
            expect(err).to.include(`warning: "${key}" is another spelling`);
          }
        }
        expect(await cluster.run('set', dotted, 'first')).to.include({ status: 0, err: '' });
        await cluster.run('set', nested, 'second', '--yes');
        await expectWinner(nested, 'second');
        expect((await cluster.run('set', dotted, 'third')).err).to.include(`of a name in "${nested}"`);
        await expectWinner(dotted, 'third');
      });

    slow.it('a name with an empty element is kept beside a later one without it', async () => {
      await cluster.run('set', '/base/a..b', '1');
      await cluster.run('set', '/prod/a.b', '2');
      const { out } = await cluster.run('render', '/base/', '/prod/', '--format', 'properties');
      expect(out).to.equal('a..b=1\n#---\na.b=2\n');
    });

    it('import warns of a name in brackets whose dots and slashes its key confuses', async () => {
      const file = cluster.write('app.properties', 'types[text/html]=a\nroutes[/*.js]=b\nroutes[/api]=c\n');
      const { status, err } = await cluster.run('import', file, '--prefix', '/app/');
      expect({ status, lines: err.match(/line \d/g) }).to.deep.equal({
        status: 0,
        lines: ['line 1', 'line 2'],
      });
    });

    const renderApp = async () => (await cluster.run('render', '/app/', '--format', 'properties')).out;

    it('a name with an empty segment survives import and render', async () => {
      const text = '.level=INFO\na..b=1\na.b.=2\nlevel=FINE\n';
      const imported = await cluster.run('import', cluster.write('a.properties', text), '--prefix', '/app/');
      expect(imported).to.include({ status: 0, err: '' });
      expect((await renderApp()).split('\n')).to.have.members(text.split('\n'));
    });

    it('words in quotes survive import and render', async () => {
      const lines = [
        'quarkus.log.category."com.shop.cart".level=DEBUG',
        'quarkus.log.category."com.shop".level=INFO',
        'quarkus.log.category."org.Outer$Inner".level=OFF',
        'quarkus.datasource."orders".jdbc.url=x',
        '%prod.clients."a.b"."c-d"=1',
        '"first.step".hosts."a.b"[0]=2',
        'spring.jpa.properties[shop.batch_size]=20',
        'shop.phrases["hello"]=3',
      ];
      const file = cluster.write('a.properties', lines.join('\n'));
      expect(await cluster.run('import', file, '--prefix', '/app/')).to.include({ status: 0, err: '' });
      expect((await renderApp()).trim().split('\n')).to.have.members(lines);
      expect((await cluster.run('get', '/app/quarkus/log/category/"com/shop"/level')).out).to.equal('INFO\n');
    });

    slow.it(
      'a map key in quotes keeps its brackets in an exact import, under an override, and in JSON',
      async () => {
        const file = cluster.write('a.yaml', `shop: {'"a"': 1, '"b"': {x: 2}, '"c': {'d"': 3}}`);
        await cluster.run('import', file, '--prefix', '/app/');
        const values = { 'shop/"a"': '4', 'shop/"b"/y': '5', 'shop/"new"': '6', json: '{"\\"e\\"":7}' };
        for (const [path, value] of Object.entries(values)) await cluster.run('set', `/prod/${path}`, value);
        const { out } = await cluster.run('render', '/app/', '/prod/', '--format', 'properties');
        expect(out.trim().split('\n')).to.have.members([
          ...['shop["a"]=4', 'shop["b"].x=2', 'shop["b"].y=5', 'shop["c][d"]=3'],
          ...['shop."new"=6', 'json["e"]=7'],
        ]);
      },
    );

    slow.it(
      'words in quotes are overridden by their whole name, and keep their brackets beside it',
      async () => {
        await cluster.client().transaction(tx => {
          tx.set('/app/log/"a"/level', 'nested');
          tx.set('/app/log."a".level', 'whole');
        });
        expect(await renderApp()).to.equal('log."a".level=whole\nlog["a"].level=nested\n');
        await cluster.run('set', '/app/log."a".level', 'later');
        expect(await renderApp()).to.equal('log."a".level=later\n');
      },
    );

    for (const name of [
      ...['a.[b].[c].level', 'a.[b].[/manager].level', 'org.Outer$Inner.level', 'mime/type'],
      ...['labels."shop.io/name"', 'paths."/api/*".policy', 'a."b.c', 'map["a.b"]'],
    ])
      slow.it(`import warns of what render makes of ${name}, and its advice keeps the name`, async () => {
        const { err } = await cluster.run(
          'import',
          cluster.write('a.properties', `${name}=1`),
          '--prefix',
          '/app/',
        );
        const [rendered = ''] = (await renderApp()).split('=');
        expect(err).to.include(`(line 1), such as ${quoteIfNeeded(name)} as ${quoteIfNeeded(rendered)}, `);
        await cluster.run('remove', '/app/', '--prefix');
        await cluster.run('import', cluster.write('a.yaml', `'${name}': 1`), '--prefix', '/app/');
        expect(await renderApp()).to.equal(`${name}=1\n`);
      });

    full.it('Spring Boot binds the rendered file as it binds the source files', async function () {
      this.timeout(3 * TOOL_TIMEOUT_MS);
      const options = { cwd: SPRING_DIRECTORY, encoding: 'utf8', timeout: TOOL_TIMEOUT_MS } as const;
      const classPathFile = cluster.path('class-path');
      const mavenFlags = ['-q', '-B', 'dependency:build-classpath', `-Dmdep.outputFile=${classPathFile}`];
      if (spawnSync('mvn', mavenFlags, options).status !== 0) skip(this, 'needs mvn, and Maven Central');
      const [sources, rendered]: [string[], string[]] = [[], []];
      for (const [index, example] of CASES.entries()) {
        const { files, out } = await render(example, `app${index}`);
        sources.push(files.join(','));
        rendered.push(cluster.write(`rendered${index}.properties`, out));
      }
      const classPath = readFileSync(classPathFile, 'utf8');
      const java = spawnSync('java', ['-cp', classPath, 'Bind.java', ...sources, ...rendered], options);
      expect(java.status, java.stderr).to.equal(0);
      const bound = java.stdout.trimEnd().split(/\r?\n/);
      expect(bound).to.have.length(2 * CASES.length);
      expect(bound.slice(CASES.length)).to.deep.equal(bound.slice(0, CASES.length));
    });
  }),
);
