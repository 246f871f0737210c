import { expect } from 'chai';
import { readConfig } from '../../../../cli/commands/nodes/config-file.ts';

describe('the config file of a node', () => {
  it('a line may have many continuation lines, up to a total length limit', () => {
    const read = (lines: number) =>
      readConfig(Buffer.from(`nodes = ${'n1=host:7001,\\\n'.repeat(lines)}`), 'a.conf');
    expect(read(100)[0]?.value).to.equal('n1=host:7001,'.repeat(100));
    expect(() => read(100_000)).to.throw('a.conf, line 1: a continued line exceeds the limit');
  });
});
