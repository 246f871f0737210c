import { once } from 'node:events';
import { expect } from 'chai';
import { systemClock } from '../../../src/ports/system-clock.ts';

const { soon, sendSoon } = systemClock;

/** Resolves in the next event-loop iteration. */
const nextIteration = () => new Promise(resolve => setImmediate(resolve));

describe('the end of an event-loop iteration', () => {
  it('soon callbacks run before sendSoon callbacks, and a nested soon waits one iteration', async () => {
    const done: string[] = [];
    sendSoon(() => done.push('send 1'));
    soon(() => {
      done.push('decide 1');
      sendSoon(() => done.push('send 2'));
      soon(() => done.push('decide 3'));
    });
    soon(() => done.push('decide 2'));
    expect(done).to.deep.equal([]);
    await nextIteration();
    expect(done).to.deep.equal(['decide 1', 'decide 2', 'send 1', 'send 2']);
    await nextIteration();
    expect(done.slice(4)).to.deep.equal(['decide 3']);
  });

  it('an exception in one callback does not stop the others', async () => {
    const done: string[] = [];
    const listeners = process.listeners('uncaughtException');
    process.removeAllListeners('uncaughtException');
    try {
      const uncaught = once(process, 'uncaughtException');
      soon(() => {
        throw new Error('a fault');
      });
      soon(() => done.push('decide'));
      sendSoon(() => done.push('send'));
      const [error] = (await uncaught) as [Error];
      expect(error.message).to.equal('a fault');
      await nextIteration();
      expect(done).to.deep.equal(['decide', 'send']);
    } finally {
      for (const listener of listeners) process.on('uncaughtException', listener);
    }
  });
});
