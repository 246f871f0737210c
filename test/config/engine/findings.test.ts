import { expect } from 'chai';
import { listKeys } from '../../../config/engine/findings/phrases.ts';
import { describeFindings, type Finding, ReportedFindings } from '../../../config/engine/findings.ts';

const hidden = (hiddenBy: string, ...keys: string[]): Finding => ({ code: 'hidden', keys, hiddenBy });

describe('findings', () => {
  it('findings that differ only in their keys share one warning', () => {
    const findings = [hidden('/a', '/a/x'), hidden('/b', '/b/x'), hidden('/a', '/a/y', '/a/x')];
    const subjects = describeFindings(findings, 'cli').map(text => text.replace(/ from .*/, ''));
    expect(subjects).to.deep.equal(['"/a" hides "/a/x" and 1 more', '"/b" hides "/b/x"']);
  });

  it('a finding is reported again only for new keys', () => {
    const reported = new ReportedFindings();
    expect(reported.add([hidden('/a', '/a/x')])).to.deep.equal([hidden('/a', '/a/x')]);
    expect(reported.add([hidden('/a', '/a/x')])).to.deep.equal([]);
    expect(reported.add([hidden('/a', '/a/x', '/a/y')])).to.deep.equal([hidden('/a', '/a/y')]);
  });

  it('a warning names five keys and counts the others', () => {
    expect(listKeys(['a'])).to.equal('"a"');
    expect(listKeys(['a', 'b'])).to.equal('"a" and "b"');
    expect(listKeys([...'abcdefg'])).to.equal('"a", "b", "c", "d", "e" and 2 more');
  });
});
