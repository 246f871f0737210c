import { expect } from 'chai';
import { isContainer, leavesOf, looksSecret } from '../../../config/engine/secrets.ts';

describe('a value with very many objects', () => {
  const objects = '{},'.repeat(25_000);

  it('is a container only if it is JSON', () => {
    expect([`[${objects}1]`, `[${objects}]`, `x[${objects}1]`].map(isContainer)).to.eql([true, false, false]);
  });

  it('yields only the leaves that are wanted', () => {
    const leaves = leavesOf('/k', `[${objects}{"port":1,"password":"hunter2"}]`, looksSecret);
    expect(leaves.map(({ key }) => key)).to.eql(['/k/25000/password']);
  });
});
