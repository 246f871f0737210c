import { expect } from 'chai';
import { formatLocalTime, parseSeconds, parseTime, parseTimeSpans } from '../../../cli/program/times.ts';
import { formatExactLocalTime } from '../../../src/text/time.ts';

/** Shortly after noon, local time. */
const NOW = new Date(2026, 11, 22, 12, 30, 15);
const HOUR_MS = 3_600_000;

describe('parsing human-readable times', () => {
  for (const [text, expected] of [
    ['yesterday', new Date(2026, 11, 21)],
    ['today', new Date(2026, 11, 22)],
    ['now', NOW],
    ['yesterday 18:00', new Date(2026, 11, 21, 18)],
    ['18:00', new Date(2026, 11, 22, 18)],
    ['9:05:07', new Date(2026, 11, 22, 9, 5, 7)],
    ['2026-12-22', new Date(2026, 11, 22)],
    ['2026-12-22 18:00', new Date(2026, 11, 22, 18)],
    [' 2026-1-2   8:00 ', new Date(2026, 0, 2, 8)],
    ['2026-12-22T18:00:05.25', new Date(2026, 11, 22, 18, 0, 5, 250)],
    ['2026-12-22T18:00:00Z', new Date(Date.UTC(2026, 11, 22, 18))],
    ['2026-12-22 18:00 +01:30', new Date(Date.UTC(2026, 11, 22, 16, 30))],
    ['2026-12-22T18:00-0800', new Date(Date.UTC(2026, 11, 23, 2))],
    ['2h', new Date(NOW.getTime() - 2 * HOUR_MS)],
    ['90 s ago', new Date(NOW.getTime() - 90_000)],
    ['7d', new Date(NOW.getTime() - 7 * 24 * HOUR_MS)],
  ] as const) {
    it(`${JSON.stringify(text)} is ${formatLocalTime(expected.getTime())} at ${formatLocalTime(NOW.getTime())}`, () => {
      expect(parseTime(text, NOW)).to.equal(expected.getTime());
    });
  }

  for (const text of [
    ...['', 'tomorrow', '22.12.2026', '12/22/2026', '2026-02-30', '2026-13-01', '2026-12-22 25:00', '18:60'],
    ...[
      '2026-12-22 18',
      '2026',
      '1766512345',
      '2 weeks',
      '2026-12-22 18:00 CET',
      '18:00Z',
      '-2h',
      '2026-12-22 18:00 x',
    ],
  ]) {
    it(`${JSON.stringify(text)} is not a valid time`, () => {
      expect(parseTime(text, NOW)).to.equal(undefined);
    });
  }

  it('only a time that ends in whole seconds, as piped output has it, covers that second', () => {
    const lengthOf = (text: string) => parseTimeSpans(text, NOW).map(({ first, last }) => last - first);
    const whole = ['2026-12-22 09:05:07', '9:05:07', '2026-12-22 09:05:07 +01:00'];
    const exact = ['2026-12-22 09:05:07.0', '9:05', '2026-12-22T09:05:07Z', 'yesterday', '5s'];
    expect([...whole, ...exact].flatMap(lengthOf)).to.deep.equal([999, 999, 999, 0, 0, 0, 0, 0]);
  });

  it('a time that is shown covers its moment, also in the hour that occurs twice', () => {
    const { TZ } = process.env;
    process.env.TZ = 'Europe/Berlin';
    try {
      for (const [hour, spanCount] of [
        [-1, 1],
        [0, 2],
        [1, 2],
        [2, 1],
      ] as const) {
        const time = Date.UTC(2026, 9, 25, hour, 30, 5, 300);
        for (const text of [formatLocalTime(time), formatExactLocalTime(time)]) {
          const spans = parseTimeSpans(text, NOW);
          expect(spans, text).to.have.length(spanCount);
          expect(
            spans.some(({ first, last }) => first <= time && time <= last),
            text,
          ).to.equal(true);
        }
      }
    } finally {
      if (TZ === undefined) delete process.env.TZ;
      else process.env.TZ = TZ;
    }
  });

  it('a number of seconds may have a unit', () => {
    const texts = ['30', '0', '90s', '5m', '12h', '1d', '1.5', '500ms', '-1', 'soon', ''];
    expect(parseSeconds('99999999999999'), 'so long, milliseconds are no exact numbers').to.equal(
      99_999_999_999_999,
    );
    expect(texts.map(parseSeconds)).to.deep.equal([
      30,
      0,
      90,
      300,
      43_200,
      86_400,
      ...Array(5).fill(undefined),
    ]);
  });
});
