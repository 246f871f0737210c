import { expect } from 'chai';
import {
  AddressList,
  type AddressListOptions,
  parseAddresses,
  parseTargets,
  resolveAddress,
} from '../../../client/connection/addresses.ts';
import { currentPlatform } from '../../../client/connection/platform.ts';
import { long } from '../../shared/long.ts';
import { now, simulated } from '../../shared/simulated.ts';
import { withEnvironment } from '../outcome.ts';

long.describe(
  'the addresses of a client',
  simulated(() => {
    const list = (text: string, options?: AddressListOptions) =>
      new AddressList(parseAddresses(text), options);
    const withRandom = (value: number) => ({ ...currentPlatform(), random: () => value });
    const namesOf = (addresses: AddressList) => addresses.except([]).map(({ host }) => host);

    it('addresses are separated by commas or spaces, and duplicates are dropped', () => {
      expect(parseAddresses([' a:1,b:2 ', 'a:1']).map(({ host }) => host)).to.deep.equal(['a', 'b']);
      expect(() => parseAddresses('a:0')).to.throw('port 0');
      expect(() => parseAddresses(' ')).to.throw('no address is given');
      expect(() => parseTargets(null as never)).to.throw('no node addresses');
    });

    it('all addresses must use the same protocol, and all or none of them TLS', () => {
      expect(parseTargets('grpc://a:1, GRPC://b:2,')).to.include({ isGrpc: true, tls: undefined });
      expect(parseTargets(['a:1', 'raftline://b:2'])).to.include({ isGrpc: false, tls: undefined });
      expect(parseTargets('raftlines://a:1').tls).not.to.equal(undefined);
      expect(() => parseTargets('a:1,grpc://b:2')).to.throw('one protocol');
      expect(() => parseTargets('a:1,raftlines://b:2')).to.throw('cannot be mixed');
    });

    it('the first user that an address names logs in, unless the options name one', () => {
      const text = 'a:1,raftline://ann@b:2,bob@c:3';
      expect(parseTargets(text, { password: 'p' }).login?.user).to.equal('ann');
      expect(parseTargets(text, { user: 'eve', password: 'p' }).login?.user).to.equal('eve');
      expect(() => parseTargets('ann:p@a:1')).to.throw('cannot contain a password');
    });

    it('a password comes from the options or the environment, and is required for a user', () => {
      const passwordWith = (variable: string, password?: string) =>
        withEnvironment({ RAFTLINE_PASSWORD: variable }, () =>
          parseTargets('ann@a:1', password ? { password } : {}).login?.password(),
        );
      expect([passwordWith('env'), passwordWith('env', 'given')]).to.deep.equal(['env', 'given']);
      expect(() => passwordWith('')).to.throw('the password of the user ann is missing');
      withEnvironment({ RAFTLINE_PASSWORD_FILE: 'no-such-file' }, () =>
        expect(() => passwordWith('')).to.throw('the password file no-such-file does not exist'),
      );
    });

    it('addresses keep their order unless they are shuffled', () => {
      const orderWith = (random: number, shuffle: boolean) =>
        namesOf(list('a:1,b:1,c:1', { platform: withRandom(random), shuffle })).join('');
      expect([
        orderWith(0, false),
        orderWith(0, true),
        orderWith(0.5, true),
        orderWith(0.99, true),
      ]).to.deep.equal(['abc', 'bca', 'acb', 'abc']);
      expect(namesOf(list('a:1,b:1', { platform: withRandom(0) }))).to.deep.equal(['a', 'b']);
    });

    it('the addresses of a host name are shuffled within their IP family, and remember the name', async () => {
      const find = async () => ['::1', '127.0.0.1', '::2', '127.0.0.2'];
      for (const [shuffle, order] of [
        [true, ['::2', '::1', '127.0.0.2', '127.0.0.1']],
        [false, await find()],
      ] as const) {
        const addresses = list('db:1', { platform: withRandom(0), shuffle, find });
        await addresses.resolveIfStale();
        expect([namesOf(addresses), addresses.next.name]).to.deep.equal([order, 'db']);
      }
      expect(list('127.0.0.1:1').next).not.to.have.property('name');
    });

    it('a name is resolved again after each round and each reply, but not before following a leader hint', async () => {
      expect(list('127.0.0.1:1').resolveIfStale()).to.equal(undefined);
      const addresses = list('127.0.0.1:1,db:1', { find: async () => ['127.0.0.2'] });
      const resolves = async () => {
        const lookup = addresses.resolveIfStale();
        await lookup;
        return lookup !== undefined;
      };
      const resolvesAfter = (step: () => void) => {
        step();
        return resolves();
      };
      expect({
        atFirst: await resolves(),
        withoutAnyEvent: await resolves(),
        withinRound: await resolvesAfter(() => addresses.advance()),
        afterRound: await resolvesAfter(() => addresses.advance()),
        afterReply: await resolvesAfter(() => addresses.recordReply()),
        afterLeaderHint: await resolvesAfter(() => {
          addresses.recordReply();
          addresses.preferLeader('other:1');
        }),
      }).to.deep.equal({
        atFirst: true,
        withoutAnyEvent: false,
        withinRound: false,
        afterRound: true,
        afterReply: true,
        afterLeaderHint: false,
      });
    });

    it('known addresses keep their order and their turn when DNS changes, and are kept when it fails', async () => {
      let records: string[] | undefined = ['127.0.0.1', '127.0.0.2', '127.0.0.3'];
      const addresses = list('db:1,127.0.0.9:1', {
        find: async () => records ?? Promise.reject(new Error('down')),
      });
      await addresses.resolveIfStale();
      addresses.preferLeader('127.0.0.3:1');
      for (records of [['127.0.0.4', '127.0.0.3', '127.0.0.2'], undefined]) {
        addresses.recordReply();
        await addresses.resolveIfStale();
        expect([namesOf(addresses), addresses.next.host]).to.deep.equal([
          ['127.0.0.9', '127.0.0.2', '127.0.0.3', '127.0.0.4'],
          '127.0.0.3',
        ]);
      }
      addresses.preferLeader('db:1');
      expect(addresses.nextName).to.equal('127.0.0.2:1');
    });

    it('a lookup ends after a second, and a name with one address stays as it is', async () => {
      const start = now();
      expect(await resolveAddress({ host: 'db', port: 1 }, () => new Promise(() => {}))).to.deep.equal([]);
      expect(now() - start).to.be.closeTo(1_000, 5);
      const resolveTo = (...found: string[]) => {
        const lookup = (
          _name: string,
          { all }: { all: boolean },
          done: (error: null, records: object[]) => void,
        ) => done(null, all ? found.map(address => ({ address })) : []);
        return resolveAddress({ host: 'db', port: 1 }, undefined, {
          ...currentPlatform(),
          network: { lookup } as never,
        });
      };
      expect(await resolveTo('127.0.0.1')).to.deep.equal([{ host: 'db', port: 1 }]);
      expect(await resolveTo('127.0.0.1', '::1')).to.have.length(2);
    });

    it('a leader outside the list is tried once, without using up a turn, and an invalid hint is skipped', () => {
      const addresses = list('a:1,b:1');
      addresses.preferLeader('c:1');
      expect(addresses.nextName).to.equal('c:1');
      addresses.recordFailure('c:1', 'broke');
      addresses.recordFailure('a:1', 'refused');
      expect([addresses.nextName, addresses.isExhausted]).to.deep.equal(['b:1', false]);
      expect(addresses.describeFailures()).to.equal('a:1 refused, b:1 was not tried in time, c:1 broke');
      addresses.preferLeader('not an address');
      expect(addresses.nextName).to.equal('a:1');
      addresses.recordReply();
      expect(addresses.describeFailures()).to.equal('a:1 was not tried in time, b:1 was not tried in time');
    });

    it('a hint at an address of the list replaces an earlier hint at one outside it', () => {
      const addresses = list('a:1,b:1');
      addresses.preferLeader('c:1');
      addresses.preferLeader('b:1');
      expect(addresses.nextName).to.equal('b:1');
    });

    it('delays and timeouts double with each round, up to a limit, and a reply resets them', () => {
      const addresses = list('a:1,b:1', { platform: withRandom(0.5) });
      const state = () => [
        addresses.dialDelayMs(),
        addresses.connectTimeoutFactor,
        addresses.silenceTimeoutFactor,
      ];
      const after = (count: number, method: 'recordFailure' | 'recordSilence') => {
        for (let n = 0; n < count; n += 1) addresses[method]('a:1', method);
        return state();
      };
      expect([1, 1, 2, 20].map(count => after(count, 'recordFailure'))).to.deep.equal([
        [0, 1, 1],
        [25, 2, 1],
        [50, 4, 1],
        [500, 8, 1],
      ]);
      expect(after(2, 'recordSilence')).to.deep.equal([0, 1, 2]);
      expect(addresses.describeFailures()).to.include('a:1 recordSilence');
      after(2, 'recordFailure');
      addresses.recordReply();
      expect(state()).to.deep.equal([0, 1, 1]);
    });
  }),
);
