import { expect } from 'chai';
import { RangeReads } from '../../../server/replica/reads/range-reads.ts';
import { RuleChangeGate } from '../../../server/replica/writes/rule-change-gate.ts';
import { SchemaGate } from '../../../server/replica/writes/schema-gate.ts';
import { WriteValidator } from '../../../server/replica/writes/write-validator.ts';
import { slow } from '../../shared/long.ts';
import { Call, FakeNode } from '../replica/fake-node.ts';

const SCHEMA = '{"additionalProperties":{"items":{"type":"number"}}}';
const LONG_LIST = JSON.stringify(Array(5_000).fill(1));

describe('validations of reads and writes on a heap with room for one parsed value', () => {
  let node: FakeNode;
  let gate: SchemaGate;
  let ranges: RangeReads;

  beforeEach(() => {
    node = new FakeNode();
    node.apply({ op: 'set-policy', prefix: '/p/', schema: SCHEMA });
    node.ledger.accounts.snapshots.set(node.memory.scratchBytes);
    node.clock.cost = 4;
    const { context } = node;
    gate = new SchemaGate(
      context,
      new WriteValidator(context, { now: () => 0 }, new RuleChangeGate(context)),
    );
    ranges = new RangeReads(context);
  });

  function read(value: string): Call {
    const call = new Call();
    const outcome = ranges.execute({ op: 'validate', key: '/p/a', value }, call);
    if (outcome !== undefined) call.reply(outcome);
    return call;
  }

  /** Returns a function that runs one cycle of the write. */
  function write(value: string): () => string {
    const pending = { request: { op: 'set', key: '/p/b', value } as const, responder: new Call(), until: 0 };
    return () => {
      gate.startBatch({ proposals: [] });
      return gate.check(pending).type;
    };
  }

  slow.it('a read waits until a paused write has its verdict', () => {
    const cycle = write(LONG_LIST);
    expect(cycle()).to.equal('defer');
    const call = read('[1]');
    node.clock.run();
    expect(call.result).to.equal('pending');
    while (cycle() === 'defer');
    node.clock.run();
    expect(call.result).to.equal('ok');
  });

  slow.it('a waiting read goes before the next write, which follows it', () => {
    const first = write(LONG_LIST);
    first();
    const call = read('[1]');
    node.clock.run();
    while (first() === 'defer');
    const second = write(LONG_LIST);
    expect(second()).to.equal('defer');
    node.takeCycle();
    node.clock.run();
    expect(call.result).to.equal('ok');
    expect(node.takeCycle(), 'a cycle after the read').to.equal(true);
    expect(Array.from({ length: 1_000 }, second)).to.include('pass');
  });

  it('a read stops waiting for a write that was dropped', () => {
    write(LONG_LIST)();
    const call = read('[1]');
    node.clock.run();
    for (const now of [0, 2_000]) node.memory.update(now);
    node.clock.run();
    expect(call.result).to.equal('ok');
  });

  it('a write waits for a paused read, whose end schedules a cycle', () => {
    const call = read(LONG_LIST);
    node.clock.due.shift()?.();
    node.takeCycle();
    expect(write('[1]')()).to.equal('defer');
    expect(node.takeCycle(), 'a cycle while the read is paused').to.equal(false);
    node.clock.run();
    expect(call.result).to.equal('ok');
    expect(node.takeCycle(), 'a cycle after the read').to.equal(true);
  });

  it('a waiting write goes before the next read, which follows it', () => {
    const calls = [read(LONG_LIST), read(LONG_LIST)];
    node.clock.step();
    const cycle = write('[1]');
    expect(cycle()).to.equal('defer');
    node.clock.run();
    expect(calls.map(({ result }) => result)).to.deep.equal(['ok', 'pending']);
    while (cycle() === 'defer');
    node.clock.run();
    expect(calls.map(({ result }) => result)).to.deep.equal(['ok', 'ok']);
  });

  it('a read does not take its first step beside a paused read', () => {
    read(LONG_LIST);
    node.clock.due.shift()?.();
    const call = read('[1]');
    expect(call.result).to.equal('pending');
    node.clock.run();
    expect(call.result).to.equal('ok');
  });
});
