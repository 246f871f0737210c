import { expect } from 'chai';
import { ProposalValidator } from '../../../src/replica/proposal-validator.ts';
import type { Command } from '../../../src/state/command-levels.ts';
import { apply } from '../../../src/state/commands.ts';
import { Store } from '../../../src/state/store.ts';
import type { WriteRequest } from '../../../src/wire/ops.ts';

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
