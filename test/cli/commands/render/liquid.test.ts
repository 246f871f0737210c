import { expect } from 'chai';
import { createLiquid, renderLiquid } from '../../../../cli/commands/render/liquid.ts';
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
    ).to.equal('a 2');
  });

  it('leaves the text as it is for default, json, slice and size', () => {
    expect(
      render('{{ "false" | default: "x" }} {{ "false" | json }} {{ "10" | slice: 0 }} {{ "false" | size }}'),
    ).to.equal('false "false" 1 5');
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
    const select = () => renderWith('[{"a":1,"b":2}]', '{{ data | where: "size", 2 | json }}');
    expect(select).to.throw('undefined variable: size');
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
