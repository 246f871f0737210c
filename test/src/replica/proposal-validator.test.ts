import { expect } from 'chai';
import { ProposalValidator } from '../../../src/replica/proposal-validator.ts';
import type { Command } from '../../../src/state/command-levels.ts';
import { apply } from '../../../src/state/commands.ts';
import { Store } from '../../../src/state/store.ts';
import type { WriteRequest } from '../../../src/wire/ops.ts';
import { FakeNode } from './fake-node.ts';

const [ANN, ROOT] = [1, 2];
const WRITE: WriteRequest = { op: 'set', key: '/p/a', value: 'x' };
const REMOVE_POLICY: WriteRequest = { op: 'remove-policy', prefix: '/p/' };
const GRANT: WriteRequest = { op: 'set-user', user: 'ann', all: true };

describe('the validation of proposals under access control', () => {
  let store: Store;
  let validator: ProposalValidator;

  beforeEach(() => {
    store = new Store();
    store.raiseFeatureLevel(8);
    for (const command of [
      { op: 'set-user', user: 'ann' },
      { op: 'set-user', user: 'root', hash: 'h', all: true },
      { op: 'set-policy', prefix: '/p/', schema: '{"additionalProperties":false}' },
      { op: 'access', on: true, by: 0 },
    ])
      expect(apply(store, command as Command).ok).to.equal(true);
    const context = { store, state: { term: 1, lastApplied: 10 }, clock: { now: () => 0 } };
    validator = new ProposalValidator(context as never);
  });

  function violationsOf(login: number) {
    const verdict = validator.check(WRITE, login);
    return verdict.type === 'violations' ? verdict.violations : expect.fail(`the verdict is ${verdict.type}`);
  }

  it('a write without permission is not validated, and is denied when it is applied', () => {
    const violations = violationsOf(ANN);
    expect(violations[0]).to.include({ reason: 'was not validated' });
    const outcome = apply(store, { ...WRITE, by: ANN, violations } as Command);
    expect(!outcome.ok && outcome.error.code).to.equal('DENIED');
  });

  it('a policy change delays later writes only if its user may make it', () => {
    validator.onProposed(GRANT, ANN, 11);
    validator.onProposed(REMOVE_POLICY, ANN, 12);
    expect(violationsOf(ROOT)[0]).to.include({ rule: 'additionalProperties' });
    validator.onProposed(REMOVE_POLICY, ROOT, 13);
    expect(validator.check(WRITE, ROOT).type).to.equal('wait');
  });

  it('no denial is assumed while a change of permissions is in the log', () => {
    validator.onProposed(GRANT, ROOT, 11);
    expect(violationsOf(ANN)[0]).to.include({ rule: 'additionalProperties' });
    validator.onProposed(REMOVE_POLICY, ANN, 12);
    expect(validator.check(WRITE, ROOT).type).to.equal('wait');
  });
});

describe('the time that the validation of proposals takes', () => {
  const SCHEMA = '{"type":"object","properties":{"a":{"type":"array","items":{"type":"number"}}}}';
  let node: FakeNode;
  let validator: ProposalValidator;

  beforeEach(() => {
    node = new FakeNode();
    node.apply({ op: 'set-policy', prefix: '/p/', schema: SCHEMA });
    validator = new ProposalValidator(node.context);
  });

  const verdictOf = (request: object) => validator.check(request as WriteRequest, undefined).type;
  const longWrite = (last: unknown) => ({
    ...WRITE,
    value: JSON.stringify({ a: [...Array(20_000).fill(1), last] }),
  });

  it('a long validation continues in later cycles, and restarts for another write or schema', () => {
    node.clock.cost = 4;
    const finish = (request: object) => {
      for (;;) {
        validator.startBatch();
        const verdict = verdictOf(request);
        if (verdict !== 'wait') return verdict;
        expect(node.takeCycle()).to.equal(true);
      }
    };
    const [valid, invalid] = [longWrite(1), longWrite('x')];
    expect([verdictOf(valid), finish(invalid), finish(invalid), verdictOf(invalid)]).to.deep.equal([
      'wait',
      'violations',
      'violations',
      'wait',
    ]);
    node.apply({ op: 'set-policy', prefix: '/p/', schema: '{"type":"object"}' });
    expect(finish(invalid)).to.equal('valid');
  });

  it('writes wait for a policy change until it is applied, or its term is over', () => {
    validator.onProposed({ op: 'remove', key: '/a' }, undefined, 11);
    expect(verdictOf(REMOVE_POLICY)).to.equal('valid');
    validator.onProposed(REMOVE_POLICY, undefined, 11);
    validator.onApplied(10);
    expect([verdictOf(REMOVE_POLICY), node.takeCycle()]).to.deep.equal(['wait', false]);
    node.lead();
    expect(verdictOf({ op: 'set-policy', prefix: '/q/' })).to.equal('valid');
  });

  it('the schema of a user without permission is not compiled', () => {
    node.turnAccessControlOn();
    const verdict = validator.check({ op: 'set-policy', prefix: '/q/', schema: 'invalid' }, ANN);
    expect(verdict).to.have.nested.property('failure.code', 'DENIED');
  });
});
