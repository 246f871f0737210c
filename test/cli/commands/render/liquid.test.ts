import { expect } from 'chai';
import { createLiquid, exploreLiquid, renderLiquid } from '../../../../cli/commands/render/liquid.ts';
import { TemplateRenderer } from '../../../../cli/commands/render/template-renderer.ts';
import { slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

function render(template: string): string {
  const engine = createLiquid('.', () => '');
  return renderLiquid(engine, engine.parse(template));
}

/** Renders a template in which `data` is a parsed JSON text. */
const renderWith = (json: string, template: string) =>
  render(`{% assign data = '${json}' | parse_json %}${template}`);

function expectConditions(expected: Readonly<Record<string, boolean>>, json = '{}'): void {
  const holds = (condition: string) => renderWith(json, `{% if ${condition} %}yes{% endif %}`) === 'yes';
  expect(
    Object.fromEntries(Object.keys(expected).map(condition => [condition, holds(condition)])),
  ).to.deep.equal(expected);
}

describe('a condition in a template', () => {
  it('takes the text false for false, in any case, and every other text for true', () => {
    expectConditions({
      '"false"': false,
      '"FALSE"': false,
      '"False"': false,
      '"false\n"': false,
      '"true"': true,
      '"off"': true,
      '"0"': true,
      '""': true,
      'not "false"': true,
      'not "off"': false,
      '"on" and "false"': false,
      '"on" and "off"': true,
      '"false" or "false"': false,
      '"false" or "0"': true,
      '"false" != nil': true,
      'missing != nil': false,
      missing: false,
    });
  });

  it('does so in elsif and unless, after a filter, and in a liquid tag', () => {
    expect(render('{% if nil %}a{% elsif "false" %}b{% else %}c{% endif %}')).to.equal('c');
    expect(
      render('{% unless "false" %}a{% endunless %}{% unless "on" %}b{% elsif "false" %}c{% endunless %}'),
    ).to.equal('a');
    expect(
      render('{% if missing | default: "false" %}a{% endif %}{% liquid\nif "false"\necho "b"\nendif %}'),
    ).to.equal('');
  });

  it('orders two numeric texts as numbers, and other texts by their characters', () => {
    expectConditions({
      '"10" > "9"': true,
      '"9" < "10"': true,
      '"10" <= "9"': false,
      '"-1.5" >= "-1.25"': false,
      '"10" > 9': true,
      '"9007199254740993" > "9007199254740992"': true,
      '"10a" > "9a"': false,
      '"2027-01-05" > "2026-12-31"': true,
      'missing < 1': true,
    });
  });

  it('stops where it orders a number and a text that is no number, unless something else decides', () => {
    for (const template of [
      '{% if "256m" > 100 %}{% endif %}',
      '{% unless 100 <= "256m" %}{% endunless %}',
      '{% if "256m" >= "100" %}{% endif %}',
      '{% if true and "256m" < 100 %}{% endif %}',
      '{% if not "256m" < 100 or false %}{% endif %}',
      '{% assign isLarge = "256m" > 100 %}{{ isLarge | json }}',
      '{{ "256m" > 100 }}',
      '{{ "0x10" > "5" }}',
      '{{ "256m" | split: "," | where_exp: "heap", "heap > 100" | size }}',
    ])
      expect(() => render(template), template).to.throw(/cannot order a number.*line:1/);
    expectConditions({
      '"" > 100': false,
      '"auto" == "auto" or "auto" > 100': true,
      '"auto" > 100 and "auto" != "auto"': false,
    });
  });

  it('compares a text with a number or a boolean by its value, and two texts by their spelling', () => {
    expectConditions({
      '"1" == 1': true,
      '1.1 == "1.10"': true,
      '"1" != 1': false,
      '"2" == 1': false,
      '"" == 0': false,
      '"true" == true': true,
      'false == "False"': true,
      '"off" == false': false,
      '"1" == true': false,
      '"1.10" == "1.1"': false,
      '"false" == "false"': true,
      '"False" == "false"': false,
      '"" == empty': true,
    });
  });

  it('compares likewise in case, contains and where', () => {
    const select = (value: string) =>
      render(
        `{% case ${value} %}{% when 1 %}one{% when true %}on{% when "1.1", nil %}other{% else %}none{% endcase %}`,
      );
    expect(['"1"', '"true"', '"1.10"', '"1.1"', 'missing'].map(select)).to.deep.equal([
      'one',
      'on',
      'none',
      'other',
      'other',
    ]);
    expectConditions(
      { 'data contains "80"': true, 'data contains "8"': false, '"8080" contains "80"': true },
      '[80]',
    );
    const hosts = '[{"name":"a","up":"true"},{"name":"b","up":"false"},{"name":"c","up":null}]';
    expect(
      renderWith(hosts, '{{ data | where: "up", true | map: "name" }} {{ data | where: "up" | size }}'),
    ).to.equal('a 1');
  });

  it('decides each filter that selects items, by a property or by an expression', () => {
    const items = JSON.stringify(
      ['false', 'False', undefined, null, 'true', 'off', '', 0, true].map((up, id) => ({ id, up })),
    );
    const expected = { where: '4,5,6,7,8', reject: '0,1,2,3', find: '4', has: 'true', find_index: '4' };
    for (const [name, result] of Object.entries(expected))
      for (const filter of [`${name}: "up"`, `${name}_exp: "item", "item.up"`]) {
        const print = /has|index/.test(name) ? '' : '| map: "id" | join: ","';
        expect(renderWith(items, `{{ data | ${filter} ${print} }}`), filter).to.equal(result);
      }
    expect(
      renderWith(
        '["false"]',
        '{{ data | has_exp: "x", "x" }} {{ data | find_index_exp: "x", "x" | default: "none" }}',
      ),
    ).to.equal('false none');
    expect(renderWith('["9","10"]', `{{ data | where_exp: "x", "x > '9'" }}`)).to.equal('10');
  });

  it('leaves the text as it is for default, json, slice and size', () => {
    expect(
      render('{{ "false" | default: "x" }} {{ "false" | json }} {{ "10" | slice: 0 }} {{ "false" | size }}'),
    ).to.equal('false "false" 1 5');
  });
});

describe('a number in a template', () => {
  /** Each place where a filter takes a number, with its result if N is 2. */
  // biome-ignore format: a table
  const USES = {
    'N | plus: 1': '3', '1 | plus: N': '3', 'N | minus: 1': '1', '1 | minus: N': '-1', 'N | times: 3': '6',
    '3 | times: N': '6', 'N | divided_by: 4': '0.5', '5 | divided_by: N, true': '2', 'N | modulo: 3': '2',
    '-3 | modulo: N': '1', 'N | at_least: 1': '2', '1 | at_least: N': '2', 'N | at_most: 3': '2', '3 | at_most: N': '2',
    'N | round': '2', '1.234 | round: N': '1.23', 'N | abs': '2', 'N | ceil': '2', 'N | floor': '2',
    'N | to_integer': '2', '"abcdefghij" | slice: N, 3': 'cde', '"abcdefghij" | slice: 1, N': 'bc',
    '"a,b,c,d,e,f" | split: "," | slice: N, N | join': 'c d', '"abc" | sample: N | size': '2',
    '"abcd" | truncate: N, ""': 'ab', '"a b c" | truncatewords: N': 'a b...', '1 | push: N | sum': '3',
  };
  const use = (expression: string, value: unknown) =>
    renderWith(JSON.stringify(value), `{{ ${expression.replaceAll('N', 'data')} }}`);

  it('may be a stored text, in every filter that takes one', () => {
    for (const [expression, result] of Object.entries(USES))
      for (const value of [2, '2', '2.0\u0020']) expect(use(expression, value), expression).to.equal(result);
    expect(renderWith('[1]', '{{ data | json: "1" }}{{ data | json: "\t" }}')).to.equal('[\n 1\n][\n\t1\n]');
  });

  slow.it('cannot be anything else, and the error does not quote the value', () => {
    for (const expression of Object.keys(USES))
      for (const value of ['512m', '', ' ', '1,000', 'Infinity', '1e999', true, [1, 2], {}])
        expect(() => use(expression, value), `${expression} with ${value}`).to.throw(
          /^(?!.*512m).*(needs a number|cannot render)/,
        );
    expect(() => render('{{ nil | plus: 1 }}')).to.throw('plus needs a number');
  });

  it('is rounded only by to_integer, if it is an integer', () => {
    for (const expression of Object.keys(USES).filter(text => !text.includes('to_integer')))
      expect(() => use(expression, '9007199254740993'), expression).to.throw('2^53');
    expect(use('N | to_integer | divided_by: 1024', '9007199254740993')).to.equal('8796093022208');
    const results = [
      'N | plus: 2',
      '-2 | minus: N',
      'N | times: N',
      '-1 | modulo: N',
      '2 | push: N | sum',
      '2 | modulo: N',
    ];
    expect(results.map(expression => use(expression, '9007199254740991'))).to.deep.equal([
      '9007199254740993',
      '-9007199254740993',
      '81129638414606663681390495662081',
      '9007199254740990',
      '9007199254740993',
      '2',
    ]);
    expect(() => use('N | times: 3 | plus: 1', '9007199254740991')).to.throw('2^53');
  });

  it('is needed for a range, and for the limit and the offset of a loop', () => {
    const loops = { '(1..data)': '12', '(1..3) limit: data': '12', '(1..3) offset: data': '3' };
    for (const [loop, result] of Object.entries(loops)) {
      const template = `{% for i in ${loop} %}{{ i }}{% endfor %}`;
      expect(renderWith('"2"', template), loop).to.equal(result);
      expect(() => renderWith('"auto"', template), loop).to.throw(/needs .* number/);
    }
    const continued =
      '{% for i in (1..4) offset: "1" limit: "1" %}{% endfor %}{% for i in (1..4) offset: continue %}{{ i }}{% endfor %}';
    expect(render(continued)).to.equal('34');
  });

  it('is finite', () => {
    for (const expression of [
      '8 | divided_by: N',
      'N | divided_by: N',
      '8 | modulo: N',
      '"1e308" | times: 10',
      '8 | plus',
    ])
      expect(() => use(expression, '0'), expression).to.throw('no finite number');
  });

  it('orders a list in sort, unless another value is no number', () => {
    const sorted = (items: unknown[]) => use('N | sort | join', items);
    expect(sorted(['10', 9, '-1.5', '1e2', '+8'])).to.equal('-1.5 +8 9 10 1e2');
    expect(sorted(['9007199254740993', '9007199254740992'])).to.equal('9007199254740992 9007199254740993');
    expect(sorted(['10 ', ' 9'])).to.equal(' 9 10 ');
    expect(sorted(['9', '10', 'a'])).to.equal('10 9 a');
    const items = [
      { id: 'a' },
      { id: 'b', in: { n: '10' } },
      { id: 'c', in: { n: '9' } },
      { id: 'd', in: { n: 9 } },
    ];
    expect(use('N | sort: "in.n" | map: "id" | join', items)).to.equal('c d b a');
    expect(use('N | sum: "in.n"', items)).to.equal('28');
  });
});

describe('a template whose keys are still loading', () => {
  function keysAskedBy(template: string): string[] {
    const [engine, keys] = [createLiquid('.', () => ''), [] as string[]];
    engine.registerFilter('key', (key: string) => {
      keys.push(key);
      return '';
    });
    const parsed = engine.parse(template);
    exploreLiquid(engine, parsed);
    const asked = [...keys];
    expect(() => renderLiquid(engine, parsed), 'a later rendering').to.throw();
    return asked;
  }

  it('asks for the keys after any error', () => {
    for (const failing of [
      '{{ "a" | key | times: 2 }}',
      '{{ "a" | key | size | modulo: 0 }}',
      '{% assign a = "a" | key | parse_json %}{{ a.port }}',
      '{% assign a = "a" | key %}{{ a.port }}',
    ])
      expect(keysAskedBy(`${failing}{{ "b" | key }}`), failing).to.deep.equal(['a', 'b']);
    const loop =
      '{% for i in (1..3) %}{% capture k %}k{{ i }}{% endcapture %}{{ k | key | abs }}{% if i == 2 %}{% break %}{% endif %}{% endfor %}';
    expect(keysAskedBy(loop)).to.deep.equal(['k1', 'k2']);
  });

  it('asks for none that depends on a failed statement', () => {
    const uses =
      '{{ "b" | append: a | key }}{% if a.tls %}{{ "c" | key }}{% else %}{{ "d" | key }}{% endif %}';
    expect(
      keysAskedBy(`{% assign a = "a" | key | parse_json %}${uses}{% assign a = "e" %}{{ a | key }}`),
    ).to.deep.equal(['a', 'e']);
  });
});

describe('JSON in a template', () => {
  const LARGE = '{"id":9007199254740993,"ids":[-18446744073709551615],"text":"9007199254740993","rate":0.5}';

  it('keeps the digits of an integer above 2^53', () => {
    expect(renderWith(LARGE, '{{ data.id }} {{ data.id | default: 0 | json }} {{ data | json }}')).to.equal(
      `9007199254740993 9007199254740993 ${LARGE}`,
    );
    expect(renderWith(LARGE, '{{ data.ids | json: 1 }} {{ data.rate | plus: 1 }}')).to.equal(
      '[\n -18446744073709551615\n] 1.5',
    );
    expectConditions(
      { 'data.id == data.text': true, 'data.id == "9007199254740992"': false, 'data.id > 5': true },
      LARGE,
    );
  });

  it('has no member size unless it was written, although lists, texts and the filter still count', () => {
    const json = '{"pool":{"min":1,"max":2},"disk":{"size":7},"ports":[80,443],"name":"web"}';
    const template =
      '{{ data.pool.size | default: 10 }} {{ data.disk.size }} {{ data.ports.size }} {{ data.name.size }} {{ data.pool | size }}';
    expect(renderWith(json, template)).to.equal('10 7 2 3 2');
    expectConditions({ 'data.pool.size == nil': true }, json);
    expect(renderWith('[{"a":1,"b":2}]', '{{ data | where: "size", 2 | json }}')).to.equal('[]');
  });
});

describe('a template stops rather than', () => {
  it('run the items of a list together', () => {
    for (const template of ['{{ data }}', '{% echo data %}', '{{ data | raw }}'])
      expect(() => renderWith('[80,443]', template), template).to.throw('add | join');
    expect(
      renderWith('[80,443]', '{{ data | join: "" }} {{ data | slice: 0 }} {{ data | slice: 2 }}'),
    ).to.equal('80443 80 ');
  });

  it('make a text of a list or an object in a filter', () => {
    for (const template of [
      '{{ "ports " | append: data }}',
      '{{ data | upcase }}',
      '{{ data | base64_encode }}',
    ])
      expect(() => renderWith('[80,443]', template), template).to.throw('add | join');
    expect(() => renderWith('{"port":80}', '{{ data | prepend: "a" }}')).to.throw('add | json');
    expect(renderWith('[80]', '{{ "port " | append: data | append: nil | append: 1 }}')).to.equal('port 801');
  });

  it('join objects or lists', () => {
    for (const filter of ['join', 'array_to_sentence_string']) {
      expect(() => renderWith('[{"a":1}]', `{{ data | ${filter} }}`), filter).to.throw('add | json');
      expect(() => renderWith('[[1,2],3]', `{{ data | ${filter} }}`), filter).to.throw('add | join');
    }
  });

  it('decode bytes that are not text', () => {
    expect(() => render('{{ "/v8=" | base64_decode }}')).to.throw('not text');
    expect(render('{{ "grüß" | base64_encode | base64_decode }}')).to.equal('grüß');
  });

  it('build a range of a billion', () => {
    expect(() => render('{% assign n = "1000000000" %}{% for i in (1..n) %}{% endfor %}')).to.throw(
      'check its bounds',
    );
  });
});

describe('a long template', () => {
  slow.it('may have 20,000 rounds, and 3,000 appends', () => {
    expect(render('{% for i in (1..20000) %}x{% endfor %}')).to.have.length(20_000);
    const appends = `{% assign all = "" %}{% for i in (1..3000) %}{% assign all = all | append: "${'x'.repeat(100)}" %}{% endfor %}`;
    expect(render(`${appends}{{ all | size }}`)).to.equal('300000');
  });
});

describe(
  'render with a template',
  simulated(() => {
    const cluster = TestCluster.forSuite({ nodes: 1 });

    it('tests stored texts by their values', async () => {
      for (const [key, value] of Object.entries({ '/tracing': 'false', '/free': '100' }))
        await cluster.set('n1', key, value);
      const template =
        '{% assign tracing = "/tracing" | key %}{% assign free = "/free" | key %}{% unless tracing %}quiet{% endunless %} {% if free > "64" %}fits{% endif %}';
      expect(await cluster.run('render', cluster.write('t.liquid', template))).to.include({
        status: 0,
        out: 'quiet fits',
      });
    });

    it('names the line of a text that is no number', async () => {
      await cluster.set('n1', '/heap', '256m');
      const { status, out, err } = await cluster.run(
        'render',
        cluster.write('t.liquid', '\n{{ "/heap" | key | times: 2 }}'),
      );
      expect({ status, out }).to.deep.equal({ status: 2, out: '' });
      expect(err).to.match(/line 2.*times needs a number/);
    });

    it('asks for the keys of all calculations in its first pass', async () => {
      const asked = new Set<unknown>();
      const view = {
        async load(reader: (entriesOf: (target: { key: string }) => void) => unknown) {
          reader(({ key }) => void asked.add(key));
          throw new Error('still loading');
        },
      };
      const path = cluster.write('t.liquid', '{{ "/a" | key | times: 2 }}{{ "/b" | key | times: 2 }}');
      const renderer = new TemplateRenderer(path, view as never, { onRead() {} } as never);
      expect(await renderer.render().catch(String)).to.include('still loading');
      expect([...asked]).to.deep.equal(['/a', '/b']);
    });

    it('stops rather than round a large integer in a calculation', async () => {
      const { status, err } = await cluster.run(
        'render',
        cluster.write('t.liquid', '{{ "9007199254740993" | parse_json | plus: 1 }}'),
      );
      expect(status).to.equal(2);
      expect(err).to.include('2^53');
    });
  }),
);
