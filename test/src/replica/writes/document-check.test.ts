import { expect } from 'chai';
import type { Proposal } from '../../../../src/raft/log.ts';
import { checkDocuments } from '../../../../src/replica/writes/document-check.ts';
import { Lookahead } from '../../../../src/replica/writes/lookahead.ts';
import { addedViolations } from '../../../../src/schema/document-validation.ts';
import type { Command } from '../../../../src/state/command-levels.ts';
import { runToCompletion } from '../../../../src/state/work.ts';
import { FakeNode } from '../fake-node.ts';

/** The rule that a leased write to `key` breaks, first without and then with a revocation of `/p/c` during its check. */
function verdictsOf(key: string, maxProperties: number): (string | undefined)[] {
  const node = new FakeNode();
  node.apply({ op: 'grant', ttl: 60, lease: 1, at: 0 });
  for (const name of ['a', 'b']) node.apply({ op: 'set', key: `/p/${name}`, value: 'x' });
  node.apply({ op: 'set', key: '/p/c', value: 'x', lease: 1 });
  node.apply({ op: 'set-policy', prefix: '/p/', schema: JSON.stringify({ maxProperties }) });
  const lookahead = new Lookahead(node.context);
  const batch: Proposal[] = [];
  lookahead.startBatch(batch);
  const write = { op: 'set', key, value: 'y', ttl: 60, at: 0 } as Command;
  const revokeMeanwhile: typeof addedViolations = (...args) => {
    if (batch.length === 0) {
      batch.push({ command: { op: 'revoke', lease: 1 } } as Proposal);
      lookahead.onProposed();
    }
    return addedViolations(...args);
  };
  return [addedViolations, revokeMeanwhile].map(
    check =>
      runToCompletion(checkDocuments(lookahead, write, node.store.policies.schemasOf(key), check))?.rule,
  );
}

describe('checking the documents of a write while other entries are proposed', () => {
  it('a write is checked again if a revocation has removed the key that it would have overwritten', () => {
    expect(verdictsOf('/p/c', 2)).to.deep.equal([undefined, 'maxProperties']);
  });

  it('a rejected write is checked again if a revocation has made room for its key', () => {
    expect(verdictsOf('/p/d', 3)).to.deep.equal(['maxProperties', undefined]);
  });
});
