import { expect } from 'chai';
import { diffLines } from '../../../cli/review/line-diff.ts';

const changedLines = (before: string, after: string) =>
  diffLines(before, after).flatMap(({ lines }) => lines.filter(line => !line.startsWith(' ')));

describe('the line diff of two values', () => {
  it('shows the changed lines with their context', () => {
    expect(diffLines('a\nb\nc', 'a\nB\nc')).to.deep.equal([
      { header: '@@ -1,3 +1,3 @@', lines: [' a', '-b', '+B', ' c'] },
    ]);
  });

  it('compares one line of JSON field by field, and keeps the spelling of numbers', () => {
    const json = (id: string) => `{"name":"shop","price":1.10,"id":${id}}`;
    expect(changedLines(json('9007199254740993'), json('9007199254740992'))).to.deep.equal([
      '-  "id": 9007199254740993',
      '+  "id": 9007199254740992',
    ]);
  });

  it('shows a difference in spacing or in the final newline', () => {
    expect(changedLines('{"a":1}', '{"a": 1}')).to.deep.equal(['-{"a":1}', '+{"a": 1}']);
    expect(changedLines('a\nb\n', 'a\nb')).to.deep.equal(['-b', '+b', '\\ No newline at end of file']);
  });

  it('shows a new value as added lines', () => {
    expect(changedLines('', 'a\nb')).to.deep.equal(['+a', '+b']);
  });
});
