import { expect } from 'chai';
import { RuleChangeGate } from '../../../../server/replica/writes/rule-change-gate.ts';
import { SchemaGate } from '../../../../server/replica/writes/schema-gate.ts';
import { WriteValidator } from '../../../../server/replica/writes/write-validator.ts';
import type { Command } from '../../../../server/state/command-levels.ts';
import { apply } from '../../../../server/state/commands.ts';
import { Store } from '../../../../server/state/store.ts';
import type { Findings } from '../../../../server/state/violations.ts';
import type { Proposal } from '../../../../src/raft/log.ts';
import { setThresholds } from '../../../../src/tuning/thresholds.ts';
import type { WriteRequest } from '../../../../src/wire/ops.ts';
import { long, slow } from '../../../shared/long.ts';
import { Call, FakeNode } from '../fake-node.ts';

const [ANN, ROOT] = [1, 2];
const WRITE: WriteRequest = { op: 'set', key: '/p/a', value: 'x' };
const REMOVE_POLICY: WriteRequest = { op: 'remove-policy', prefix: '/p/' };
const GRANT: WriteRequest = { op: 'set-user', user: 'ann', all: true };
const NO_COMMAND = {} as Command;

const writeOf = (request: object, login?: number) => ({
  request: request as WriteRequest,
  responder: new Call({ login }),
  until: 0,
});

function gateOf({ context }: FakeNode): SchemaGate {
  return new SchemaGate(context, new WriteValidator(context, { now: () => 0 }, new RuleChangeGate(context)));
}

describe('the validation of proposals under access control', () => {
  let store: Store;
  let rules: RuleChangeGate;
  let gate: SchemaGate;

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
    const { scheduler, memory } = new FakeNode();
    const context = { store, state: { term: 1, lastApplied: 10 }, scheduler, memory };
    rules = new RuleChangeGate(context as never);
    gate = new SchemaGate(context as never, new WriteValidator(context as never, { now: () => 0 }, rules));
  });

  function violationsOf(login: number) {
    const verdict = gate.check(writeOf(WRITE, login));
    return (
      (verdict.type === 'pass' && (verdict.fields as Findings | undefined)?.violations) ||
      expect.fail(`the verdict is ${verdict.type}`)
    );
  }

  it('a write without permission is not validated, and is denied when it is applied', () => {
    const violations = violationsOf(ANN);
    expect(violations[0]).to.include({ reason: 'was not validated' });
    const outcome = apply(store, { ...WRITE, by: ANN, violations } as Command);
    expect(!outcome.ok && outcome.error.code).to.equal('DENIED');
  });

  it('a policy change delays later writes only if its user may make it', () => {
    rules.onProposed(writeOf(GRANT, ANN), NO_COMMAND, 11);
    rules.onProposed(writeOf(REMOVE_POLICY, ANN), NO_COMMAND, 12);
    expect(rules.check().type).to.equal('pass');
    rules.onProposed(writeOf(REMOVE_POLICY, ROOT), NO_COMMAND, 13);
    expect(rules.check().type).to.equal('wait');
  });

  it('no denial is assumed while a change of permissions is in the log', () => {
    rules.onProposed(writeOf(GRANT, ROOT), NO_COMMAND, 11);
    expect(violationsOf(ANN)[0]).to.include({ rule: 'additionalProperties' });
    rules.onProposed(writeOf(REMOVE_POLICY, ANN), NO_COMMAND, 12);
    expect(rules.check().type).to.equal('wait');
  });
});

describe('the time that the validation of proposals takes', () => {
  const SCHEMA = '{"type":"object","properties":{"a":{"type":"array","items":{"type":"number"}}}}';
  let node: FakeNode;
  let gate: SchemaGate;

  beforeEach(() => {
    node = new FakeNode();
    node.apply({ op: 'set-policy', prefix: '/p/', schema: SCHEMA });
    gate = gateOf(node);
  });

  function verdictOf(request: object): string {
    const verdict = gate.check(writeOf(request));
    return verdict.type === 'pass' ? (Object.keys(verdict.fields ?? {})[0] ?? 'valid') : verdict.type;
  }
  const longWrite = (last: unknown) => ({
    ...WRITE,
    value: JSON.stringify([...Array(5_000).fill(1), last]),
  });

  slow.it('a long validation continues in later cycles, and restarts for another write or schema', () => {
    node.clock.cost = 4;
    const finish = (request: object) => {
      for (;;) {
        gate.startBatch({ proposals: [] });
        const verdict = verdictOf(request);
        if (verdict !== 'defer') return verdict;
        expect(node.takeCycle()).to.equal(true);
      }
    };
    const [valid, invalid] = [longWrite(1), longWrite('x')];
    expect([verdictOf(valid), finish(invalid), finish(invalid), verdictOf(invalid)]).to.deep.equal([
      'defer',
      'violations',
      'violations',
      'defer',
    ]);
    node.apply({ op: 'set-policy', prefix: '/p/', schema: '{"type":"object"}' });
    expect(finish(invalid)).to.equal('valid');
  });

  it('only the writes under the same schema wait for a long validation', () => {
    node.apply({ op: 'set-policy', prefix: '/q/', schema: '{}' });
    expect([verdictOf({ ...WRITE, key: '/q/a' }), verdictOf({ ...WRITE, value: '[]' })]).to.deep.equal([
      'valid',
      'valid',
    ]);
    node.clock.cost = 0.2;
    gate.startBatch({ proposals: [] });
    const others = ['/p/b', '/q/a', '/r/a'].map(key => ({ ...WRITE, key }));
    expect([longWrite(1), ...others].map(verdictOf)).to.deep.equal(['defer', 'defer', 'valid', 'valid']);
  });

  it('writes wait for a policy change until it is applied, or its term is over', () => {
    const rules = new RuleChangeGate(node.context);
    rules.onProposed(writeOf({ op: 'remove', key: '/a' }), NO_COMMAND, 11);
    expect(rules.check().type).to.equal('pass');
    rules.onProposed(writeOf(REMOVE_POLICY), NO_COMMAND, 11);
    rules.onApplied(10);
    expect(rules.check().type).to.equal('wait');
    expect(node.takeCycle()).to.equal(false);
    rules.onApplied(11);
    expect(node.takeCycle()).to.equal(true);
    node.lead();
    expect(rules.check().type).to.equal('pass');
  });

  it('the schema of a user without permission is not compiled', () => {
    node.turnAccessControlOn();
    const verdict = gate.check(writeOf({ op: 'set-policy', prefix: '/q/', schema: 'invalid' }, ANN));
    expect(verdict).to.have.nested.property('failure.code', 'DENIED');
  });
});

describe('the validation of a document at the end of the log', () => {
  const set = (key: string, value = '') => ({ op: 'set', key, value });
  const remove = (key: string) => ({ op: 'remove', key });
  const txn = (condition: object, then: object[], otherwise: object[] = []) => ({
    op: 'txn',
    if: [condition],
    then,
    else: otherwise,
  });
  let node: FakeNode;
  let gate: SchemaGate;
  /** The entries after the applied ones. */
  let batch: Proposal[];

  beforeEach(() => {
    node = new FakeNode();
    const schema = JSON.stringify({
      anyOf: [{ required: ['a'] }, { required: ['b'] }],
      additionalProperties: true,
    });
    const keys = Array.from({ length: 100 }, (_, index) => set(`/p/${index}`));
    node.apply(set('/p/a'), set('/p/b'), ...keys, { op: 'set-policy', prefix: '/p/', schema });
    gate = gateOf(node);
    batch = [];
  });

  afterEach(() => setThresholds());

  function append(command: object): void {
    batch.push({ command, size: 1 });
    if (!('most' in command)) gate.onProposed(writeOf(command), NO_COMMAND, 10 + batch.length);
  }

  /** The broken rule, or `valid`. `onPause` runs between the cycles. */
  function ruleOf(request: object, onPause: (type: string, count: number) => void = () => {}): string {
    for (let count = 0; ; count += 1) {
      gate.startBatch({ proposals: batch });
      const verdict = gate.check(writeOf(request, 0));
      if (verdict.type === 'pass')
        return (verdict.fields as Findings | undefined)?.documentViolation?.rule ?? 'valid';
      onPause(verdict.type, count);
    }
  }

  it('a write sees the entries that are not yet committed, and changes nothing itself', () => {
    const { hash } = node.store;
    expect(ruleOf(remove('/p/b'))).to.equal('valid');
    append(remove('/p/a'));
    expect([ruleOf(remove('/p/b')), ruleOf({ op: 'remove', prefix: '/p/' }), node.store.hash]).to.deep.equal([
      'anyOf',
      'valid',
      hash,
    ]);
  });

  it('a write is checked with its login if access control is turned on during its validation', () => {
    const changes = [
      { op: 'set-user', user: 'root', hash: 'h', all: true },
      { op: 'access', on: true, by: 0 },
    ];
    for (const change of changes) append(change);
    node.clock.cost = 100;
    const rule = ruleOf(txn({ key: '/p/a', exists: true }, [remove('/p/a'), remove('/p/b')]), type => {
      if (type !== 'wait' || batch.length === 0) return;
      node.apply(...changes);
      node.state.lastApplied += changes.length;
      node.state.log.last.index += changes.length;
      batch = [];
    });
    expect({ rule, isOn: node.store.access.isOn }).to.eql({ rule: 'anyOf', isOn: true });
  });

  it('a write waits while a snapshot has filled the heap, instead of applying entries to a copy', () => {
    node.memory.snapshot = 'urgent';
    const pauses: string[] = [];
    const rule = ruleOf(remove('/p/b'), type => {
      pauses.push(type);
      node.memory.snapshot = 'none';
    });
    expect({ rule, pauses }).to.eql({ rule: 'valid', pauses: ['wait'] });
  });

  it('the entries of an earlier term count for nothing once they are gone', () => {
    append(remove('/p/a'));
    expect(ruleOf(remove('/p/b'))).to.equal('anyOf');
    node.lead();
    batch = [];
    append(set('/other'));
    expect(ruleOf(remove('/p/b'))).to.equal('valid');
  });

  it('a write waits until a long removal is applied, instead of repeating it on a copy', () => {
    setThresholds({ longCommandItems: 10, removalsPerStep: 10, lookaheadStepsPerEntry: 3 });
    const removal = { op: 'remove', key: '/p/1', to: '/p/b' };
    const write = writeOf(remove('/p/b'));
    append(removal);
    gate.startBatch({ proposals: batch });
    expect({ verdict: gate.check(write).type, hasCycle: node.takeCycle() }).to.eql({
      verdict: 'wait',
      hasCycle: false,
    });

    node.apply(removal);
    node.context.state.lastApplied += 1;
    gate.onApplied(node.context.state.lastApplied);
    expect(node.takeCycle()).to.equal(true);
    expect(ruleOf(write.request)).to.equal('anyOf');
  });

  const interruptions: [what: string, entry: object][] = [
    ['a write', remove('/lock')],
    ['an expiry', { op: 'time', at: 60_000, most: 1 }],
  ];
  for (const [what, entry] of interruptions)
    long.it(`${what} that changes the branch of a transaction is noticed, whenever it comes`, () => {
      const write = () =>
        txn({ key: '/lock', exists: true }, [remove('/p/a')], [remove('/p/a'), remove('/p/b')]);
      node.apply({ ...set('/lock'), ttl: 1, at: 0 });
      expect(ruleOf(write())).to.equal('valid');
      node.clock.cost = 4;
      let pauses = 0;
      ruleOf(write(), () => (pauses += 1));
      expect(pauses).to.be.above(3);
      for (let moment = 0; moment < pauses; moment += 1) {
        batch = [];
        node.lead();
        const rule = ruleOf(write(), (_, count) => count === moment && append(entry));
        expect(rule, `after step ${moment}`).to.equal('anyOf');
      }
    });

  slow.it('a steady stream of other entries does not starve a write', () => {
    node.clock.cost = 0.3;
    const write = { op: 'txn', then: Array(3).fill({ op: 'txn', then: Array(100).fill(set('/p/c')) }) };
    const rule = ruleOf(write, (type, count) => {
      expect(count).to.be.below(1_000);
      append(type === 'defer' ? set('/other') : { op: 'time', at: count, most: 1 });
    });
    expect(rule).to.equal('valid');
  });
});
