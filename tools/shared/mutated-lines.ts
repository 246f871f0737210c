import type { Rng } from '../../sim/core/rng.ts';

const VALID_LINES = [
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
  ...'{}[]":,\\\u0000\r\t /-.e\u2028\ufeff\u{10ffff}',
  ...['\\u', '\\ud800', 'null', 'true', 'NaN', '1e999', '9007199254740993', '-0', '""', '{}', '[]'],
  ...['"__proto__":', '"constructor":{},', '"op":', '"id":', '"key":"', 'op', '//', '['.repeat(18)],
];

/** A valid line with random mutations, including its newline. */
export function mutatedLine(random: Rng): Buffer {
  let codePoints = Array.from(random.pick(VALID_LINES));
  for (let times = 1 + random.below(3); times > 0; times -= 1) codePoints = applyMutation(codePoints, random);
  const bytes = Buffer.from(`${codePoints.join('').replaceAll('\n', '')}\n`);
  // Most lines stay valid UTF-8, because invalid UTF-8 closes the connection before the line is parsed.
  if (random.chance(0.01)) bytes[random.below(bytes.length - 1)] = 128 + random.below(128);
  return bytes;
}

function applyMutation(codePoints: readonly string[], random: Rng): string[] {
  const start = random.below(codePoints.length + 1);
  const end = start + random.below(8);
  switch (random.below(6)) {
    case 0:
      return codePoints.toSpliced(start, 1);
    case 1:
      return codePoints.toSpliced(start, end - start);
    case 2:
      return codePoints.toSpliced(start, random.below(2), random.pick(TOKENS));
    case 3:
      return codePoints.toSpliced(start, 0, ...codePoints.slice(start, end));
    case 4:
      return codePoints.slice(0, start);
    default:
      return codePoints.toSpliced(start, 1, String.fromCodePoint(random.below(0x250)));
  }
}
