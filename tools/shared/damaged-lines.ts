import type { Random } from './random.ts';

const SOUND = [
  '{"op":"get","key":"/app/db"}',
  '{"op":"set","key":"/app/db","value":"pg","prev":true}',
  '{"op":"set","id":7,"key":"/app/ключ","value":"\u{1f600} é","if":{"absent":true}}',
  '{"op":"set","key":"/app/x","value":"","if":[{"mod":1},{"key":"/app/y","version":2,"value":"a"}]}',
  '{"op":"remove","key":"/app/db","if":{"exists":true}}',
  '{"op":"remove","id":"r","prefix":"/app/d"}',
  '{"op":"list","prefix":"/app/","depth":1,"values":true,"limit":10,"after":"/app/a","read":"stale"}',
  '{"op":"ping","id":"\\u0000\\n\\"","timeout":100,"forward":false}',
  '{"op":"hello"}',
  'status',
];
const TOKENS = [
  ...[
    '{',
    '}',
    '[',
    ']',
    '"',
    ':',
    ',',
    '\\',
    '\\u',
    '\\ud800',
    '\u0000',
    '\r',
    '\t',
    ' ',
    '/',
    '-',
    '.',
    'e',
  ],
  ...[
    'null',
    'true',
    '1e999',
    '9007199254740993',
    '-0',
    '""',
    '{}',
    '[]',
    '"__proto__":',
    '"constructor":{},',
  ],
  ...['"op":', '"id":', '"key":"', '\u2028', '\ufeff', '\u{10ffff}', 'op', 'NaN', '//', '[[[[[[[[[[[[[[[[[['],
];

/** A valid line with random damage, and its newline. */
export function mutated(random: Random): Buffer {
  let points = Array.from(random.pick(SOUND));
  for (let times = 1 + random.below(3); times > 0; times -= 1) points = damaged(points, random);
  const bytes = Buffer.from(`${points.join('').replaceAll('\n', '')}\n`);
  // Most lines stay UTF-8, or the connection would be closed before anything else is looked at.
  if (random.chance(0.01)) bytes[random.below(bytes.length - 1)] = 128 + random.below(128);
  return bytes;
}

function damaged(points: readonly string[], random: Random): string[] {
  const at = random.below(points.length + 1);
  const to = at + random.below(8);
  switch (random.below(6)) {
    case 0:
      return points.toSpliced(at, 1);
    case 1:
      return points.toSpliced(at, to - at);
    case 2:
      return points.toSpliced(at, random.below(2), random.pick(TOKENS));
    case 3:
      return points.toSpliced(at, 0, ...points.slice(at, to));
    case 4:
      return points.slice(0, at);
    default:
      return points.toSpliced(at, 1, String.fromCodePoint(random.below(0x250)));
  }
}
