import { setImmediate } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect } from 'chai';
import { RangeReads } from '../../../../server/replica/reads/range-reads.ts';
import { Store } from '../../../../server/state/store.ts';
import { setThresholds } from '../../../../src/tuning/thresholds.ts';
import { IS_MUTATION_RUN, long, slow } from '../../../shared/long.ts';
import type { ResponderFields } from '../../../shared/responders.ts';
import { fakeRoom, resetRoom } from '../../../shared/room.ts';
import { FakeClient } from '../fake-client.ts';
import { ANN, Call, FakeNode } from '../fake-node.ts';

describe('the queue of long range reads', () => {
  let source: FakeNode;
  let node: FakeNode;
  let ranges: RangeReads;

  before(() => {
    source = new FakeNode();
    for (let n = 0; n < 1_100; n += 1) source.store.put(`/k${n}`, '');
    source.store.commit();
  });

  beforeEach(() => {
    node = new FakeNode();
    node.store.replaceWith(new Store(source.store));
    ranges = new RangeReads(node.context);
  });

  afterEach(() => setThresholds());

  function read(responder: ResponderFields = {}, to = '/l'): Call {
    return execute(new Call(responder), to);
  }

  function execute(call: Call, to: string): Call {
    const outcome = ranges.execute({ op: 'range', key: '/k', to, by: 'mod', desc: true, limit: 1 }, call);
    if (outcome !== undefined) call.reply(outcome);
    return call;
  }

  long.unless(IS_MUTATION_RUN)(
    'a short range is read at once, and long ones share one scheduled slice',
    () => {
      const calls = [read({}, '/k1'), read(), read()];
      expect([calls.map(({ result }) => result), node.clock.due.length]).to.deep.equal([
        ['ok', 'pending', 'pending'],
        1,
      ]);
      expect([node.clock.run(), calls.map(({ result }) => result)]).to.deep.equal([1, ['ok', 'ok', 'ok']]);
    },
  );

  it('long reads get BUSY when the heap runs out, and later ones are served again', () => {
    fakeRoom(() => false);
    const calls = [read(), read()];
    node.clock.run();
    resetRoom();
    calls.push(read());
    node.clock.run();
    expect(calls.map(({ result }) => result)).to.deep.equal(['BUSY', 'BUSY', 'ok']);
  });

  it('when all readers must end, so does a read that the error of another one has started', () => {
    let next: Call | undefined;
    read({
      reply: () => {
        next = read();
      },
    });
    node.memory.readers.notifyAll();
    expect(next?.result).to.equal('BUSY');
  });

  slow.it('a paused read that is cancelled frees its copy of the store at once', async () => {
    node.apply({ op: 'set', key: '/other', value: '' });
    const entry = new WeakRef(node.store.get('/other') as object);
    node.clock.cost = 100;
    const call = read();
    node.clock.step();
    node.memory.readers.notifyAll();
    node.apply({ op: 'remove', key: '/other' });
    node.store.history.resetTo(node.store.rev);
    // The store keeps the entry that its last write replaced.
    node.apply({ op: 'set', key: '/k0', value: '' });
    await setImmediate(); // a WeakRef holds its target until the end of the current task
    setFlagsFromString('--expose-gc');
    runInNewContext('gc')();
    expect({ result: call.result, isFreed: entry.deref() === undefined }).to.eql({
      result: 'BUSY',
      isFreed: true,
    });
  });

  long.unless(IS_MUTATION_RUN)('only a long read is told so, and can extend its deadline', () => {
    const calls = ['/k1', '/l'].map(to => {
      const call: Call = new Call({
        deadline: 100,
        onLongRead: () => Object.assign(call, { deadline: 200 }),
      });
      return execute(call, to);
    });
    node.clock.time = 100;
    node.clock.run();
    expect(calls.map(({ deadline, result }) => `${deadline} ${result}`)).to.deep.equal(['100 ok', '200 ok']);
  });

  long.unless(IS_MUTATION_RUN)('each read sees the keys and the permissions of its arrival', () => {
    const calls = [read()];
    node.apply({ op: 'set', key: '/k0', value: '' });
    calls.push(read());
    node.turnAccessControlOn();
    node.apply({ op: 'set-user', user: 'ann', all: true, by: 2 });
    calls.push(read({ login: ANN }));
    node.clock.run();
    expect(calls.map(({ fields }) => fields.rev)).to.deep.equal([1, 2, node.store.rev]);
  });

  long.unless(IS_MUTATION_RUN)('a read whose client has left or timed out gets no reply', () => {
    const client = new FakeClient();
    const calls = [read({ deadline: 100 }), read({ client }), read({ isAbandoned: true }), read()];
    client.isClosed = true;
    node.clock.time = 100;
    node.clock.run();
    expect(calls.map(({ result }) => result)).to.deep.equal(['pending', 'pending', 'pending', 'ok']);
  });

  long.unless(IS_MUTATION_RUN)('clients without a connection take turns by their address', () => {
    const order: string[] = [];
    for (const address of 'aaab') read({ identity: { address }, reply: () => order.push(address) });
    node.clock.run();
    expect(order.join('')).to.equal('abaa');
  });

  long.unless(IS_MUTATION_RUN)('a read runs to its end while the most reads that may be are paused', () => {
    setThresholds({ visitsPerStep: 100, readTurnMs: 1, pausedReads: 1 });
    node.clock.cost = 1;
    const order: string[] = [];
    for (const address of 'abcd') read({ identity: { address }, reply: () => order.push(address) });
    node.clock.run();
    expect(order.join('')).to.equal('bcda');
  });
});
