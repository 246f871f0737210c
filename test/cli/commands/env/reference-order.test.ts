import { expect } from 'chai';
import { inReferenceOrder } from '../../../../cli/commands/env/reference-order.ts';

describe('the order of printed variables', () => {
  for (const [title, variables, expected] of [
    ['stays without references', { B: '$', A: '$HOME', C: '$C' }, 'B A C'],
    ['follows a chain', { A: `$\{B}`, B: 'x$C', C: '1', D: '2' }, 'C B A D'],
    ['follows each reference of a value', { A: `$\{C:-$\{B}}`, B: '1', C: '$B' }, 'B C A'],
    ['has each variable of a cycle', { A: '$B', B: '$A' }, 'B A'],
  ] as const)
    it(title, () => {
      expect(Object.keys(inReferenceOrder(variables)).join(' ')).to.equal(expected);
    });
});
