import { expect } from 'chai';
import { UnfinishedRequest } from '../../../src/wire/unfinished-request.ts';

/** Whether an indented request is executed after these malformed lines. */
function executesAfter(...lines: string[]): boolean {
  const unfinished = new UnfinishedRequest();
  for (const line of lines) if (unfinished.admit(line)) unfinished.noteMalformed(line);
  return unfinished.admit('      {"op":"remove","key":"/a"}');
}

describe('comments around an unfinished request', () => {
  for (const comment of [
    '# a {',
    '#a,',
    '// a [',
    '/* a, */',
    '/* a,',
    '* a,',
    '*/',
    '-- a,',
    '; a,',
    "# it's,",
  ])
    it(`the line ${comment} neither starts nor ends one, in any column`, () => {
      for (const indentation of ['', '  ', '\t', '    ']) {
        const line = indentation + comment;
        const outcome = { alone: executesAfter(line), inside: executesAfter('  {', line) };
        expect(outcome, JSON.stringify(line)).to.deep.equal({ alone: true, inside: false });
      }
    });

  for (const [line, starts] of [
    ['{ # the transaction', true],
    ['{"op":"txn",// the transaction', true],
    ['/* the transaction */ {', true],
    ['{"id":"a # b",', true],
    ['{"id":"a \\" // b",', true],
    ["{'id':'a # b',", true],
    ['{"id":http://host/a#b,', true],
    ['{"op":"ping"} # and then,', false],
    ['{"id":"\\\\"} // as in {', false],
  ] as const)
    it(`the line ${line} ${starts ? 'starts' : 'does not start'} one`, () => {
      expect(executesAfter(line)).to.equal(!starts);
    });

  it('a line with more than a comment ends one', () => {
    expect(executesAfter('{', '} # done')).to.equal(true);
  });
});
