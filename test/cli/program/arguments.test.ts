import { expect } from 'chai';
import { get, list, set } from '../../../cli/commands/keys/keys.ts';
import { parseInvocation } from '../../../cli/program/arguments.ts';
import { type Command, type Flags, UsageError } from '../../../cli/program/command-spec.ts';
import { splitWords } from '../../../cli/program/split-words.ts';
import { slow } from '../../shared/long.ts';

describe('parsing the arguments of a command', () => {
  slow.it('arguments after -- count towards the expected number of arguments', () => {
    const args = ['--', ...new Array<string>(200_000).fill('a')];
    expect(() => parseInvocation(set, args)).to.throw(UsageError, 'unexpected argument');
  });

  for (const [args, positionals, flags] of [
    [['/n', '007'], ['/n', '007'], {}],
    [['/n', '0x10'], ['/n', '0x10'], {}],
    [['/n', '1e3'], ['/n', '1e3'], {}],
    [['/n', '-5'], ['/n', '-5'], {}],
    [['/n', '-x=1'], ['/n', '-x=1'], {}],
    [['/n', '-'], ['/n', '-'], {}],
    [['/n', ''], ['/n', ''], {}],
    [['', ''], ['', ''], {}],
    [['/n', 'true', '--json'], ['/n', 'true'], { json: true }],
    [['/n', '--json', 'true'], ['/n', 'true'], { json: true }],
    [['--if-absent', '/n', 'false'], ['/n', 'false'], { 'if-absent': true }],
    [['--json=false', '/n', 'v'], ['/n', 'v'], {}],
    [['--json', '--json', '/n', 'v'], ['/n', 'v'], { json: true }],
    [['/n', 'v', '--if-mod', '0'], ['/n', 'v'], { 'if-mod': 0 }],
    [['/n', 'v', '--if-mod=41'], ['/n', 'v'], { 'if-mod': 41 }],
    [['/n', 'v', '--timeout', '500'], ['/n', 'v'], { timeout: 500 }],
    [['/n', 'v', '--timeout=30s'], ['/n', 'v'], { timeout: 30_000 }],
    [['/n', 'v', '--address=a:1,b:2'], ['/n', 'v'], { address: 'a:1,b:2' }],
    [['/n', 'v', '--address', '007'], ['/n', 'v'], { address: '007' }],
    [['--', '--n', '--json'], ['--n', '--json'], {}],
    [['/n', '--', '--'], ['/n', '--'], {}],
    [['__proto__', 'constructor'], ['__proto__', 'constructor'], {}],
  ] as const) {
    it(`set ${args.map(arg => JSON.stringify(arg)).join(' ')} is parsed into its arguments and flags`, () => {
      expect(parseInvocation(set, args)).to.deep.equal({ args: positionals, flags, childArgv: [] });
    });
  }

  for (const [command, args, positionals] of [
    [get, ['--jsn', '/k'], 'did you mean --json?'],
    [get, ['--adress', 'a:1', '/k'], 'did you mean --address?'],
    [get, ['--__proto__', '/k'], 'unknown option --__proto__'],
    [get, ['--no-json', '/k'], 'unknown option --no-json'],
    [set, ['/k', '--verbose'], 'to pass it as an argument, put -- before it'],
    [set, ['/k', 'v', '—ttl', '5'], 'write --ttl with two plain hyphens'],
    [set, ['/k', '“two', 'words”'], 'use plain quotes (") around'],
    [get, [], 'get: missing argument KEY. Usage: get KEY'],
    [get, ['/a', '/b'], 'unexpected argument "/b"'],
    [get, ['-j', '/k'], 'unknown option -j'],
    [get, ['/k', '--timeout'], '--timeout requires a value (MS)'],
    [get, ['--timeout', '--json', '/k'], '--timeout requires a value (MS)'],
    [
      get,
      ['/k', '--timeout', '0'],
      'a number of milliseconds (at least 1), or a duration such as 30s or 5m, not "0"',
    ],
    [
      get,
      ['/k', '--timeout', '1.5'],
      'a number of milliseconds (at least 1), or a duration such as 30s or 5m, not "1.5"',
    ],
    [
      get,
      ['/k', '--timeout='],
      'a number of milliseconds (at least 1), or a duration such as 30s or 5m, not ""',
    ],
    [get, ['/k', '--timeout', '99999999999999999999'], 'a number of milliseconds (at least 1'],
    [get, ['/k', '--timeout', '1', '--timeout', '2'], '--timeout is given 2 times'],
    [get, ['/k', '--address', 'a:1', '--address', 'b:1'], 'separate the values with commas'],
    [get, ['/k', '--json=maybe'], 'option --json takes no value'],
    [list, ['--depth', '0'], 'an integer of at least 1, not "0"'],
  ] as const) {
    it(`the error for ${command.name} ${args.join(' ')} says how to write it correctly`, () => {
      expect(() => parseInvocation<Flags>(command, args))
        .to.throw(UsageError)
        .with.property('message')
        .that.includes(positionals)
        .and.includes(`raftline ${command.name} --help`);
    });
  }

  it('gives each flag the type that its command declares', () => {
    const { flags } = parseInvocation(get, ['/a', '--rev', '7', '--default', '7', '--raw']);
    const typed: { rev?: number; default?: string; raw?: boolean } = flags;
    expect(typed).to.deep.equal({ rev: 7, default: '7', raw: true });
    // @ts-expect-error: `get` declares no such flag
    expect(flags.revision).to.equal(undefined);
  });

  it('the unknown-option error does not suggest -- if the command takes no positional arguments', () => {
    const status: Command = { ...get, name: 'status', arity: [0, 0] };
    for (const flag of ['--colour', '-x'])
      expect(() => parseInvocation(status, [flag]))
        .to.throw(UsageError)
        .with.property('message')
        .that.does.not.include('put --');
  });

  it('arguments after -- are not parsed by a command that runs a child process', () => {
    const lock: Command = { ...get, name: 'lock', takesCommand: true };
    expect(parseInvocation(lock, ['name', '--', 'make', '--json', '-5'])).to.deep.equal({
      args: ['name'],
      flags: {},
      childArgv: ['make', '--json', '-5'],
    });
  });
});

describe('splitting a line of the prompt into arguments', () => {
  for (const [line, expectedWords] of [
    ['get  /a', ['get', '/a']],
    ['set /a "two words"', ['set', '/a', 'two words']],
    ['set /a \'two "words"\'', ['set', '/a', 'two "words"']],
    ['set /a "line\\nline \\u00e9"', ['set', '/a', 'line\nline é']],
    ['set /a ""', ['set', '/a', '']],
    ['set /a" b"c', ['set', '/a bc']],
    ['set /a \\n$x#y', ['set', '/a', '\\n$x#y']],
    ['\tget /語\t', ['get', '/語']],
  ] as const) {
    it(`the prompt splits ${JSON.stringify(line)} into its arguments`, () =>
      expect(splitWords(line)).to.deep.equal(expectedWords));
  }

  it('an open quote or an invalid JSON string is rejected', () => {
    expect(() => splitWords('set /a "b')).to.throw(UsageError, 'unterminated quote');
    expect(() => splitWords("set /a 'b")).to.throw(UsageError, 'unterminated quote');
    expect(() => splitWords('set /a "\\x"')).to.throw(UsageError, 'not a valid JSON string');
  });
});
