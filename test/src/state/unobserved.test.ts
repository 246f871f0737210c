import { expect } from 'chai';
import type { Command } from '../../../src/state/command-levels.ts';
import { apply, unobserved } from '../../../src/state/commands.ts';
import { Store } from '../../../src/state/store.ts';
import { set, storeAfter } from './stores.ts';

describe('a transaction whose reply a node does not use', () => {
  const then = [set('/b'), { op: 'range', key: '/', to: '0' }];

  it('keeps no result, and has the same effect', () => {
    const command = { op: 'txn', then, ticket: 'n2 1' } as Command;
    const replying = storeAfter(set('/a'));
    const other = new Store(replying);
    expect(apply(replying, command)).to.have.nested.property('results[1].entries.length', 2);
    expect(apply(other, unobserved(command))).to.deep.include({ ok: true, results: [{}, {}] });
    expect(other.hash).to.equal(replying.hash);
  });

  it('keeps its results if it has no ticket, since a session may retain them', () => {
    const command = { op: 'txn', then } as Command;
    expect(unobserved(command)).to.equal(command);
  });
});
