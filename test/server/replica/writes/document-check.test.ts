import { expect } from 'chai';
import { addedViolations } from '../../../../config/schema/document-validation.ts';
import { checkDocuments } from '../../../../server/replica/writes/document-check.ts';
import { Lookahead } from '../../../../server/replica/writes/lookahead.ts';
import type { Command } from '../../../../server/state/command-levels.ts';
import { runToCompletion } from '../../../../server/state/work.ts';
import type { Proposal } from '../../../../src/raft/log.ts';
import { slow } from '../../../shared/long.ts';
import { FakeNode } from '../fake-node.ts';

/** A node with the keys `a` and `b`, and with the keys `1`, `2` and so on, each of which has the lease of that id. */
function nodeWith(leaseCount: number, schema: object): FakeNode {
  const node = new FakeNode();
  for (const name of ['a', 'b']) node.apply({ op: 'set', key: `/p/${name}`, value: 'x' });
  for (let lease = 1; lease <= leaseCount; lease += 1) {
    node.apply({ op: 'grant', ttl: 60, lease, at: 0 });
    node.apply({ op: 'set', key: `/p/${lease}`, value: 'x', lease });
  }
  node.apply({ op: 'set-policy', prefix: '/p/', schema: JSON.stringify(schema) });
  return node;
}

/** Checks a write, by default of a leased key. During each check, the next lease is revoked, up to `revocations`. */
function checkWrite(
  node: FakeNode,
  key: string,
  revocations: number,
  write = { op: 'set', key, value: 'y', ttl: 60, at: 0 } as Command,
) {
  const lookahead = new Lookahead(node.context);
  const batch: Proposal[] = [];
  lookahead.startBatch(batch);
  let checks = 0;
  const check: typeof addedViolations = (...args) => {
    checks += 1;
    if (checks <= revocations) {
      batch.push({ command: { op: 'revoke', lease: checks } } as Proposal);
      lookahead.onProposed();
    }
    return addedViolations(...args);
  };
  const policies = node.store.policies.schemasOf(key);
  return { rule: runToCompletion(checkDocuments(lookahead, write, policies, check))?.rule, checks };
}

describe('the result of a dry run', () => {
  it('has the keys but no leases, which renewals would replace while it is validated', () => {
    const lookahead = new Lookahead(nodeWith(2, {}).context);
    const { before, after } = runToCompletion(lookahead.dryRun({ op: 'remove', key: '/p/1' } as Command));
    expect([before, after].map(({ size, leases }) => ({ keys: size, leases: leases.size }))).to.eql([
      { keys: 4, leases: 0 },
      { keys: 3, leases: 0 },
    ]);
  });
});

describe('checking the documents of a write while other entries are proposed', () => {
  /** The broken rule without a revocation, and with one. */
  const verdictsOf = (key: string, schema: object) =>
    [0, 1].map(revocations => checkWrite(nodeWith(1, schema), key, revocations).rule);

  slow.it(
    'a write is checked again if a revocation has removed the key that it would have overwritten',
    () => {
      expect(verdictsOf('/p/1', { maxProperties: 2 })).to.deep.equal([undefined, 'maxProperties']);
    },
  );

  slow.it('a rejected write is checked again if a revocation has made room for its key', () => {
    expect(verdictsOf('/p/new', { maxProperties: 3 })).to.deep.equal(['maxProperties', undefined]);
  });

  slow.it('a valid write is checked again if a revocation has removed a key that it needs', () => {
    expect(verdictsOf('/p/new', { dependencies: { new: ['1'] } })).to.deep.equal([undefined, 'dependencies']);
  });

  it('a write is checked again if a revocation makes it store another value in the same key', () => {
    const setTo = (value: string) => [{ op: 'set', key: '/p/a', value }];
    const write = {
      op: 'txn',
      if: [{ key: '/p/1', value: 'x' }],
      then: setTo('off'),
      else: setTo('on'),
    } as Command;
    const schema = { if: { properties: { a: { const: 'on' } } }, then: { required: ['c'] } };
    const verdictAfter = (revocations: number) =>
      checkWrite(nodeWith(1, schema), '/p/a', revocations, write).rule;
    expect({ alone: verdictAfter(0), overtaken: verdictAfter(1) }).to.deep.equal({
      alone: undefined,
      overtaken: 'required',
    });
  });

  it('a write gets its verdict although a lease ends during every check', () => {
    const result = checkWrite(nodeWith(10, { maxProperties: 20 }), '/p/new', 10);
    expect(result).to.deep.equal({ rule: undefined, checks: 3 });
  });
});
