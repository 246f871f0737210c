import { expect } from 'chai';
import { parseSettings, type SettingFormat, settingFormatOf } from '../../../cli/files/settings.ts';

async function read(text: string, format: SettingFormat): Promise<Record<string, string>> {
  return Object.fromEntries(await parseSettings(text, format));
}

async function rejectionOf(text: string, format: SettingFormat): Promise<string> {
  return parseSettings(text, format).then(
    found => `accepted: ${JSON.stringify([...found])}`,
    error => error.message,
  );
}

describe('reading settings from configuration files', () => {
  it('nested settings get the names of their levels, in every format', async () => {
    const wanted = { 'db/host': 'localhost', 'db/port': '5432' };
    expect(await read('db:\n  host: localhost\n  port: 5432\n', 'yaml')).to.deep.equal(wanted);
    expect(await read('{"db":{"host":"localhost","port":5432}}', 'json')).to.deep.equal(wanted);
    expect(await read('[db]\nhost = "localhost"\nport = 5432', 'toml')).to.deep.equal(wanted);
    expect(await read('db.host=localhost\ndb.port : 5432\n', 'properties')).to.deep.equal(wanted);
    expect(await read('[db]\nhost = localhost\nport=5432\n', 'ini')).to.deep.equal(wanted);
    expect(await read('DB_HOST=localhost\nexport DB_PORT="5432"', 'env')).to.deep.equal({
      DB_HOST: 'localhost',
      DB_PORT: '5432',
    });
  });

  it('values keep the text of the file, even if they look like numbers or dates', async () => {
    const texts = [
      '007',
      '1.10',
      '1e3',
      '0x10',
      '12345678901234567890',
      'no',
      'on',
      '2024-01-02',
      '1_000',
      '12:30',
    ];
    for (const text of texts) {
      expect(await read(`a: ${text}`, 'yaml')).to.deep.equal({ a: text });
      expect(await read(`a=${text}`, 'env')).to.deep.equal({ a: text });
      expect(await read(`a=${text}`, 'properties')).to.deep.equal({ a: text });
      expect(await read(`a=${text}`, 'ini')).to.deep.equal({ a: text });
    }
    for (const text of ['1.10', '1e3', '12345678901234567890', '-0', 'true'])
      expect(await read(`{"a":${text}}`, 'json')).to.deep.equal({ a: text });
    for (const text of ['1.10', '1e3', '0x10', '1_000', '2024-01-02', '1979-05-27T07:32:00Z', 'true', '+1'])
      expect(await read(`a = ${text}`, 'toml')).to.deep.equal({ a: text });
  });

  it('values may have several lines, quotes and escapes, and comments are ignored', async () => {
    expect(await read('a: |\n  one\n  two\nb: "x\\ty" # no\n', 'yaml')).to.deep.equal({
      a: 'one\ntwo\n',
      b: 'x\ty',
    });
    expect(await read('a = """\none\ntwo"""\nb = \'C:\\new\' # no', 'toml')).to.deep.equal({
      a: 'one\ntwo',
      b: 'C:\\new',
    });
    expect(await read('A="one\ntwo" # no\nB=x y # no#no\n# C=1\nD=\'a # b\'\nE=', 'env')).to.deep.equal({
      A: 'one\ntwo',
      B: 'x y',
      D: 'a # b',
      E: '',
    });
    expect(await read('a=one\\\n  two\n! no\nb=\\u00e4', 'properties')).to.deep.equal({
      a: 'onetwo',
      b: 'ä',
    });
    const ini =
      '; no\na = x y\nb=\n# no\n[web.example.com] ; no\n\tc = "1; 2" ; no\n\n\td = C:\\new\n[e]\na=\'#1\'';
    expect(await read(ini, 'ini')).to.deep.equal({
      a: 'x y',
      b: '',
      'web.example.com/c': '1; 2',
      'web.example.com/d': 'C:\\new',
      'e/a': '#1',
    });
    expect(await read('{"a":"\\ud83d\\ude00\\/","__proto__":"x"}', 'json')).to.have.property('a', '😀/');
  });

  it('all line ends are read alike', async () => {
    const texts = {
      env: 'A="one\ntwo"\nB=1',
      yaml: 'A: |-\n  one\n  two\nB: 1',
      toml: 'A = """one\ntwo"""\nB = 1',
    };
    for (const [format, text] of Object.entries(texts))
      for (const end of ['\n', '\r\n', '\r'])
        expect(await read(text.replaceAll('\n', end), format as SettingFormat), format).to.deep.equal({
          A: 'one\ntwo',
          B: '1',
        });
  });

  it('a list is one value in JSON', async () => {
    const wanted = { hosts: '[80,"007","b",{"c":true}]' };
    expect(await read('hosts:\n  - 80\n  - 007\n  - b\n  - c: true\n', 'yaml')).to.deep.equal(wanted);
    expect(await read('{"hosts":[80,"007","b",{"c":true}]}', 'json')).to.deep.equal(wanted);
    expect(await read('hosts = [80, "007", "b", {c = true}]', 'toml')).to.deep.equal(wanted);
    expect(await read('[[a.b]]\nip = "1"\n[a.b.c]\nd = 1\n[[a.b]]\nip = "2"', 'toml')).to.deep.equal({
      'a/b': '[{"ip":"1","c":{"d":1}},{"ip":"2"}]',
    });
  });

  it('anchors and merge keys are resolved in YAML only', async () => {
    const text = 'base: &base {host: a, port: 1}\nweb:\n  <<: *base\n  port: 2\n';
    expect(await read(text, 'yaml')).to.deep.equal({
      'base/host': 'a',
      'base/port': '1',
      'web/host': 'a',
      'web/port': '2',
    });
    expect(await read('{"<<":{"a":1}}', 'json')).to.deep.equal({ '<</a': '1' });
  });

  const rejected: [format: SettingFormat, text: string, words: string][] = [
    ['yaml', 'a: 1\na: 2', 'unique at line 2'],
    ['yaml', '1: a\n"1": b', '1 is defined twice'],
    ['yaml', 'a: 1\n---\nb: 2', 'another document begins at line 2; save each as a file'],
    ['yaml', 'a:1\nb: 2', 'line 1, column 1; write NAME: VALUE, with a space after the colon'],
    ['yaml', 'a: 1\nb 2', 'line 2, column 1; write NAME: VALUE, with a space after the colon'],
    ['yaml', 'a: b: c', 'line 1, column 4; put a value with a colon in quotes'],
    ['yaml', 'a: 1\n b: 2', 'indent the names of one level alike'],
    ['yaml', 'a: @x', 'line 1, column 4; put the value in quotes'],
    ['yaml', 'a: null', 'a is null, which is not a string'],
    ['yaml', 'a: !vault x', 'Unresolved tag: !vault at line 1'],
    ['yaml', 'a: &x\n  b: *x', 'too many levels'],
    ['yaml', 'a: &x\n  - *x', 'too many levels'],
    ['yaml', '- a\n- b', 'it has no names'],
    ['yaml', 'just a text', 'it has no names'],
    ['yaml', 'a: 1\nb:\u00a02\nc: 3', 'line 2 has an invisible character (U+00A0)'],
    ['json', '{"a":1,"a":2}', 'unique at line 1'],
    ['json', '{\n"a":1,\n}', 'line 2, character 6: nothing follows this comma'],
    ['json', '{"":1}', 'a name is empty'],
    ['toml', 'a = 1\na = 2', 'at line 2'],
    ['toml', 'a = b', 'at line 1, character 5'],
    ['properties', 'a=1\na=2', 'line 2 sets a again'],
    ['properties', 'a=1\n=2', 'line 2 has no complete name'],
    ['properties', 'a=1\n[my db]\nhost=x', 'line 2 is a section of an INI file; use --format ini'],
    ['ini', '[db]\nhost', 'line 2 is not NAME = value'],
    ['ini', 'url: http://a?b=c', 'line 1 is not NAME = value'],
    ['ini', '[]\na=1', 'line 1 has a section without a name'],
    ['ini', 'a=1\na=2', 'line 2 sets a again'],
    ['ini', '[db]\na=1\n[db]\na=2', 'line 4 sets db/a again'],
    ['ini', 'a = 80 ; no', 'line 1 has a ; in a value'],
    ['ini', 'a = #fff', 'line 1 has a # in a value'],
    ['ini', 'a = "x" y', 'line 1 has no closing quote at the end'],
    ['ini', 'a = "x', 'line 1 has no closing quote at the end'],
    ['ini', 'a = "C:\\\\new"', 'line 1 has \\\\ in a value'],
    ['ini', 'a = one \\\n two = 2', 'line 1 ends with \\'],
    ['ini', 'a =\n  --cov=src', 'line 2 is indented'],
    ['env', 'A=1\nhello world', 'line 2 is not NAME=value'],
    ['env', 'A=1\nA=2', 'line 2 sets A again'],
    ['env', 'A=pass#word', 'line 1 has a # in a value'],
    ['env', 'A=#ff0000', 'line 1 has a # in a value'],
    ['env', "A='it''s'", 'line 1 has text after the closing quote'],
    ['env', 'A="x" y', 'line 1 has text after the closing quote'],
    ['env', 'A="x\nB=2', 'line 1 has a quote that is not closed'],
    ['env', 'A="{\\"a\\":1}"', 'line 1 has \\" in a value'],
    ['env', 'A="pa\\$word"', 'line 1 has \\$ in a value'],
    ['env', 'A="C:\\\\new"', 'line 1 has \\\\ in a value'],
  ];
  for (const [format, text, message] of rejected)
    it(`an ambiguous ${format} file is rejected: ${JSON.stringify(text)}`, async () => {
      expect(await rejectionOf(text, format)).to.include(message);
    });

  it('a line of an INI file may have thousands of spaces', async () => {
    const spaces = ' '.repeat(50_000);
    expect(await read(`a${spaces}=${spaces}x${spaces}`, 'ini')).to.deep.equal({ a: 'x' });
    expect(await rejectionOf(`${spaces}text`, 'ini')).to.include('line 1 is not NAME = value');
  });

  it('the name of a file determines its format', () => {
    const names = {
      env: ['.env', 'a/.env.local', 'prod.env'],
      yaml: ['a.yml', 'A.YAML'],
      toml: ['a.toml'],
      ini: ['php.ini'],
    };
    for (const [format, files] of Object.entries(names))
      for (const file of files) expect(settingFormatOf(file), file).to.equal(format);
    for (const file of ['a.json', 'a.ndjson', '-', 'environment'])
      expect(settingFormatOf(file)).to.equal(undefined);
  });
});
