import { expect } from 'chai';
import { SettingsError } from '../../../cli/formats/tree.ts';
import { locate, parseSourceFile } from '../../../cli/manifest/source-file.ts';
import { jsonTextOf } from '../../../config/document/json-text.ts';
import { long } from '../../shared/long.ts';

const ON = 'spring.config.activate.on-profile';

function parse(documents: readonly string[], profiles: string, format = 'yaml') {
  const text = documents.join(format === 'yaml' ? '\n---\n' : '\n#---\n');
  return parseSourceFile(`app.${format}`, Buffer.from(text), { profiles: profiles.split(',') });
}

async function read(...args: Parameters<typeof parse>): Promise<object> {
  return JSON.parse(jsonTextOf((await parse(...args)).root, ''));
}

function rejectionOf(...args: Parameters<typeof parse>): Promise<string> {
  return read(...args).then(
    found => `accepted: ${JSON.stringify(found)}`,
    error => (error instanceof SettingsError ? error.message : Promise.reject(error)),
  );
}

describe('the documents of Spring profiles', () => {
  describe('a condition', () => {
    const CASES: [condition: string, selecting: string, other: string][] = [
      [`${ON}: a`, 'a,c', 'default'],
      [`${ON}: a, b`, 'b', 'default'],
      [`${ON}: [a, "!b"]`, 'default', 'b'],
      [`${ON}: "!a"`, 'default', 'a'],
      [`${ON}: a & b`, 'b,a', 'a'],
      [`${ON}: a|b`, 'b', 'default'],
      [`${ON}: "!a & b"`, 'b', 'a'],
      [`${ON}: a & !(b | c)`, 'a', 'a,c'],
      [`${ON}: default | (a & b)`, 'default', 'a'],
      [`${ON}: 2024`, '2024', 'default'],
      ['spring: {config: {activate: {onProfile: a}}}', 'a', 'default'],
      ['spring: {profiles: a}', 'a', 'default'],
    ];
    for (const [condition, selecting, other] of CASES)
      it(`${condition} holds for ${selecting}, not for ${other}, and is dropped`, async () => {
        const documents = ['size: 1', `${condition}\nsize: 2`];
        expect(await read(documents, selecting)).to.deep.equal({ size: 2 });
        expect(await read(documents, other)).to.deep.equal({ size: 1 });
      });

    it('has an item for each line in a properties file', async () => {
      const documents = ['size=1', `${ON}[0]=a\n${ON}[1]=b\nsize=2`];
      expect(await read(documents, 'b', 'properties')).to.deep.equal({ size: '2' });
      expect(await read(documents, 'default', 'properties')).to.deep.equal({ size: '1' });
    });

    it('leaves the members beside it, also those of an alias', async () => {
      const document = 'copy: &s {profiles: a, name: shop}\nspring: *s';
      expect(await read([document], 'a')).to.deep.equal({
        copy: { profiles: 'a', name: 'shop' },
        spring: { name: 'shop' },
      });
    });
  });

  it('a group activates its members, also through other groups, and include adds to every profile', async () => {
    const documents = [
      'spring.profiles: {group: {prod: [old], Live-EU: [prod], db: "pool, prod"}, include: log}',
      'spring.profiles.group.prod: db',
      ...['old', 'pool', 'log'].map(name => `${ON}: ${name}\n${name}: true`),
    ];
    const chosenBy = async (profile: string) =>
      Object.keys(await read(documents, profile)).filter(name => !name.startsWith('spring'));
    expect(await chosenBy('Live-EU')).to.deep.equal(['pool', 'log']);
    expect(await chosenBy('default')).to.deep.equal(['log']);
  });

  it('spring.profiles.active of the file selects nothing, but its profile needs no document', async () => {
    const documents = ['spring.profiles.active: dev, test', `${ON}: dev\ndebug: true`];
    for (const profile of ['default', 'test'])
      expect(await read(documents, profile)).not.to.have.property('debug');
  });

  it('the given names replace spring.profiles.active of the file', async () => {
    expect({
      nested: await read(['spring: {profiles: {active: [dev]}}'], 'prod,eu'),
      dotted: await read(['spring.profiles.active: "@env@"'], 'prod'),
      items: await read(['spring.profiles.active[0]=a\nspring.profiles.active[1]=b'], 'prod', 'properties'),
    }).to.deep.equal({
      nested: { spring: { profiles: { active: 'prod,eu' } } },
      dotted: { 'spring.profiles.active': 'prod' },
      items: { 'spring/profiles/active': 'prod' },
    });
  });

  it('without spring.profiles.active, the given names replace spring.profiles.default', async () => {
    expect({
      nested: await read(['spring: {profiles: {default: dev}}'], 'prod,eu'),
      items: await read(['spring.profiles.default[0]=a\nspring.profiles.default[1]=b'], 'prod', 'properties'),
      none: await read(['spring.profiles.default: dev'], 'default'),
      both: await read(['spring.profiles.default: dev', 'spring.profiles.active: test'], 'prod'),
      neither: await read(['a: 1'], 'prod'),
    }).to.deep.equal({
      nested: { spring: { profiles: { default: 'prod,eu' } } },
      items: { 'spring/profiles/default': 'prod' },
      none: { 'spring.profiles.default': 'default' },
      both: { 'spring.profiles.default': 'dev', 'spring.profiles.active': 'prod' },
      neither: { a: 1 },
    });
  });

  it('a profile without a document is advised to add default, and stays active', async () => {
    const documents = ['spring.profiles.active: dev', `${ON}: dev\ndebug: true`];
    expect(await rejectionOf(documents, 'qa')).to.include(
      'use --profile qa,default, or "profile: [qa, default]"',
    );
    expect(await read(documents, 'qa,default')).to.deep.equal({ 'spring.profiles.active': 'qa,default' });
  });

  it('a group below a condition is refused if its profile is active, whether or not the condition holds', async () => {
    for (const condition of ['prod', 'dev']) {
      const withGroup = (name: string) => [
        'spring.profiles.group.prod: db',
        `${ON}: ${condition}\nspring.profiles.group.${name}: pool`,
      ];
      for (const name of ['prod', 'db'])
        expect(await rejectionOf(withGroup(name), 'prod')).to.include(
          `line 4 sets spring.profiles.group.${name} below a condition`,
        );
      expect(await rejectionOf(withGroup('other'), 'prod')).to.include('accepted');
    }
  });

  for (const list of ['spring.config.import', 'spring.profiles.include'])
    describe(`a later ${list}`, () => {
      const CASES: [form: string, format: string, earlier: string, lacking: string, whole: string][] = [
        ['a text', 'yaml', `${list}: a`, `${list}: b`, `${list}: a, b`],
        ['a list', 'yaml', `${list}: [a, b]`, `${list}: [b, c]`, `${list}: [a, b, c]`],
        ['an empty list', 'yaml', `${list}: a`, `${list}: []`, `${list}: [a]`],
        ['another spelling', 'yaml', `${list}: a`, `${list.toUpperCase()}: b`, `${list.toUpperCase()}: a,b`],
        ['single items', 'properties', `${list}=a`, `${list}[0]=b`, `${list}[0]=a\n${list}[1]=b`],
      ];
      for (const [form, format, earlier, lacking, whole] of CASES)
        it(`must repeat the earlier items, as ${form}`, async () => {
          expect(await rejectionOf([earlier, `x: 1\n${lacking}`], 'prod', format)).to.include(
            `line 4 lacks an item of the ${list} in line 1`,
          );
          expect(await rejectionOf([earlier, lacking, whole], 'prod', format)).to.include('accepted');
        });
    });

  it('an import counts only if its document is selected, and is the same with optional:', async () => {
    const documents = [
      'spring.config.import: optional:file:a',
      `${ON}: dev\nspring.config.import: file:b`,
      `${ON}: prod\nspring.config.import: file:a,file:c`,
    ];
    expect(await read(documents, 'prod')).to.deep.equal({ 'spring.config.import': 'file:a,file:c' });
    expect(await rejectionOf(documents, 'dev')).to.include('line 4 lacks an item');
  });

  describe('a later document', () => {
    const CASES: [rule: string, format: string, documents: string[], result: object][] = [
      ['replaces a list', 'yaml', ['a: [1, 2]', 'a: [3]'], { a: [3] }],
      ['replaces the items of a list', 'properties', ['a[0].x=1\na[1].x=2', 'a[0].y=3'], { 'a[0]/y': '3' }],
      ['replaces items with one text', 'properties', ['a[0]=1\na[1]=2', 'a=3,4'], { a: '3,4' }],
      ['replaces a list with an item', 'yaml', ['a: [1, 2]', 'a[0]: 3'], { 'a[0]': 3 }],
      [
        'keeps the other entries of a map',
        'properties',
        ['a[404]=1', 'a[0]=2'],
        { 'a[404]': '1', 'a[0]': '2' },
      ],
      ['replaces another spelling', 'yaml', ['db: {max-size: 1}', 'db.maxSize: 2'], { 'db.maxSize': 2 }],
      ['keeps a section that it leaves blank', 'yaml', ['db: {a: 1}', 'db:'], { db: { a: 1 } }],
      ['blanks a value', 'yaml', ['a: 1', 'a:'], { a: null }],
      ['keeps the loggers below its own', 'yaml', ['a: {b: {c: 1}}', 'a: 2'], { 'a.b.c': 1, a: 2 }],
      ['keeps the logger above its own', 'yaml', ['a: 1', 'a: {b: 2}'], { a: 1, 'a.b': 2 }],
    ];
    for (const [rule, format, documents, result] of CASES)
      it(rule, async () => expect(await read(documents, 'default', format)).to.deep.equal(result));

    it('keeps the order of the names, and their quotes', async () => {
      const { root } = await parse(['404: a\n"500": b\nc: 1', '"500": d\n404: e'], 'default');
      expect([...root.keys()]).to.deep.equal(['404', '500', 'c']);
      expect([...(root.bareNames ?? [])]).to.deep.equal(['404']);
    });
  });

  it('each member has the line of the document that gives its value', async () => {
    const yaml = await parse(
      ['db:\n  host: a\n  ports:\n  - 1\n  - 2', `${ON}: dev\ndb: {host: b}`, `${ON}: prod\ndb:\n  host: c`],
      'prod',
    );
    expect(['db/host', 'db/ports/1', 'db/missing'].map(path => locate(yaml, path))).to.deep.equal([
      'app.yaml:12',
      'app.yaml:5',
      'app.yaml:11',
    ]);
    const properties = await parse(['a=1\nb=1', `${ON}=prod\na=2`, `${ON}=dev\nb=2`], 'prod', 'properties');
    expect(['a', 'b'].map(path => locate(properties, path))).to.deep.equal([
      'app.properties:5',
      'app.properties:2',
    ]);
  });

  describe('is refused', () => {
    const CASES: [cause: string, second: string, message: string][] = [
      ['a misspelt profile', `${ON}: prdo | dev`, 'no profile prod, only prdo, dev; correct the name'],
      ['mixed operators', `${ON}: prod & a | b`, 'line 2 starts a document with the malformed condition'],
      ['an open parenthesis', `${ON}: (prod`, 'malformed condition'],
      ['a missing operand', `${ON}: prod &`, 'malformed condition'],
      ['a very deep condition', `${ON}: "${'!'.repeat(50_000)}prod"`, 'too long'],
      ['a platform', 'spring.config.activate.on-cloud-platform: kubernetes', 'on-cloud-platform, which no'],
      ['a placeholder', `spring.profiles.include: \${MORE}`, 'a placeholder in spring.profiles.include'],
      ['an include under a condition', `${ON}: prod\nspring.profiles.include: db`, 'spring.profiles.group'],
      ['a list as a document', '- a', 'line 2 starts a document that is not a mapping'],
    ];
    for (const [cause, second, message] of CASES)
      it(`for ${cause}`, async () => expect(await rejectionOf(['a: 1', second], 'prod')).to.include(message));

    it('for a platform only if the profile of that document is active', async () => {
      const documents = ['a: 1', `${ON}: k8s\nspring.config.activate.on-cloud-platform: kubernetes`];
      expect(await read(documents, 'default')).to.deep.equal({ a: 1 });
      expect(await rejectionOf(documents, 'k8s')).to.include('on-cloud-platform');
    });

    it('for a #--- that Spring takes for part of a comment, if that moves a condition', async () => {
      for (const documents of [
        ['a=1\n# production', `${ON}=prod`],
        ['a=1', `\n! production\n${ON}=prod`],
      ])
        expect(await rejectionOf(documents, 'prod', 'properties')).to.include('#--- next to a comment');
      expect(await read(['a=1\n# end\n', `${ON}=prod`], 'prod', 'properties')).to.deep.equal({ a: '1' });
      expect(await read(['a=1', '# more\nb=2'], 'prod', 'properties')).to.deep.equal({ a: '1', b: '2' });
    });

    it('for a format whose sections could be taken for profiles', async () => {
      expect(await rejectionOf(['[prod]\na = 1'], 'prod', 'toml')).to.include('only YAML and properties');
    });

    long.it('for aliases that multiply its values', async () => {
      const lines = Array.from({ length: 40 }, (_, n) => `a${n + 1}: &a${n + 1} {x: *a${n}, y: *a${n}}`);
      expect(await rejectionOf([['a0: &a0 1', ...lines].join('\n')], 'prod')).to.include('exceeds the limit');
    });
  });
});
