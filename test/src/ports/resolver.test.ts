import { expect } from 'chai';
import { Resolver } from '../../../src/ports/resolver.ts';
import { advance, now, simulated, simulation } from '../../shared/simulated.ts';

describe(
  'the resolver',
  simulated(() => {
    let resolver: Resolver;
    const publish = (name: string, ...ips: string[]) => simulation().network.names.set(name, ips);
    const impair = (name: string, delayMs: number, fails = false) =>
      simulation().network.lookupFaults.set(name, { delayMs, fails });

    async function resolve(name: string) {
      const startedAt = now();
      const result = await resolver.resolve(name).then(
        ([first]) => first.address,
        error => error.code,
      );
      return { result, seconds: Math.round((now() - startedAt) / 250) / 4 };
    }

    beforeEach(() => {
      resolver = Resolver.of(simulation().createHost('application'));
      simulation().network.lookupFaults.clear();
      publish('db', '10.0.0.1');
    });

    it('leaves a thread for other names, however often a slow one is asked for', async () => {
      impair('dead', 10_000, true);
      const attempts = Array.from({ length: 5 }, () => resolve('dead'));
      expect(await resolve('db')).to.deep.equal({ result: '10.0.0.1', seconds: 0 });
      expect(await attempts.at(-1)).to.deep.equal({ result: 'EAI_AGAIN', seconds: 10 });
    });

    it('returns a changed address at once while lookups are fast', async () => {
      await resolve('db');
      publish('db', '10.0.0.2');
      expect(await resolve('db')).to.deep.equal({ result: '10.0.0.2', seconds: 0 });
    });

    it('uses the last good answer during a slow lookup, and the new one afterwards', async () => {
      await resolve('db');
      publish('db', '10.0.0.2');
      impair('db', 5_000);
      expect(await resolve('db')).to.deep.equal({ result: '10.0.0.1', seconds: 0.25 });
      expect(await resolve('db')).to.deep.equal({ result: '10.0.0.1', seconds: 0 });
      await advance(5_000);
      expect(await resolve('db')).to.deep.equal({ result: '10.0.0.2', seconds: 0 });
    });

    it('keeps a slow answer for as long as it took', async () => {
      impair('db', 5_000);
      await resolve('db');
      simulation().network.lookupFaults.clear();
      publish('db', '10.0.0.2');
      await advance(4_900);
      expect(await resolve('db')).to.include({ result: '10.0.0.1' });
      await advance(200);
      expect(await resolve('db')).to.include({ result: '10.0.0.2' });
    });

    it('keeps an answer through a temporary failure, and forgets a name that no longer exists', async () => {
      await resolve('db');
      impair('db', 1, true);
      expect(await resolve('db')).to.include({ result: '10.0.0.1' });
      simulation().network.lookupFaults.clear();
      publish('db');
      expect(await resolve('db')).to.include({ result: 'ENOTFOUND' });
      impair('db', 1, true);
      expect(await resolve('db')).to.include({ result: 'EAI_AGAIN' });
    });
  }),
);
