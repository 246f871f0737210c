import { readFileSync } from 'node:fs';
import { expect } from 'chai';
import { ALLOWANCES } from '../../sim/checks/allowances.ts';

describe('the allowances of the checks of time', () => {
  it('each quotes a limit that guarantees.md states', () => {
    const guarantees = readFileSync(new URL('../../docs/design/guarantees.md', import.meta.url), 'utf8');
    const unstated = Object.entries(ALLOWANCES).filter(
      ([, { statement }]) => !guarantees.includes(statement),
    );
    expect(Object.fromEntries(unstated), 'the allowances without their statement').to.deep.equal({});
  });
});
