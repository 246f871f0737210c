import { expect } from 'chai';
import { currentPlatform } from '../../../client/connection/platform.ts';
import { Account } from '../../../server/memory/ledger.ts';
import { hashPassword, PasswordVerifier } from '../../../server/net/logins.ts';
import { PasswordCache } from '../../../server/net/password-cache.ts';
import { fingerprintOf, VerifiedPasswords } from '../../../server/net/verified-passwords.ts';
import { addEventsListener, type NodeEvent } from '../../../server/ports/events.ts';
import { timeoutOf } from '../../../server/ports/requests.ts';
import { Access } from '../../../server/state/access.ts';
import { systemPlatform } from '../../../src/ports/platform.ts';
import { long } from '../../shared/long.ts';
import { cheapHash } from '../../shared/passwords.ts';
import { now, simulated } from '../../shared/simulated.ts';

/** Users whose password is their name. */
function accessFor(...names: readonly string[]): Access {
  return names.reduce((access, user) => {
    const next = access.withChange({ op: 'set-user', user, hash: cheapHash(user) }, undefined);
    if (!(next instanceof Access)) throw new Error(next.reason);
    return next;
  }, new Access());
}

describe(
  'logins',
  simulated(() => {
    const access = accessFor('app', 'other');
    const login = access.user('app')?.login;
    /** The events that the node has logged. */
    const events: NodeEvent[] = [];
    let removeEventsListener: () => void;

    before(() => {
      removeEventsListener = addEventsListener(event => events.push(event));
    });
    after(() => removeEventsListener());

    const verifiers: PasswordVerifier[] = [];
    function createVerifier(memory = new Account(Number.POSITIVE_INFINITY)): PasswordVerifier {
      const verifier = new PasswordVerifier(() => access, currentPlatform(), memory);
      verifiers.push(verifier);
      return verifier;
    }
    afterEach(() => {
      for (const verifier of verifiers.splice(0)) verifier.dropQueuedAttempts();
    });

    it('a new password is refused while the queued ones take all memory, and accepted after them', async () => {
      const memory = new Account(10_000);
      const logins = createVerifier(memory);
      const queued = logins.hash('first', 5_000);
      expect(() => logins.hash('second', 5_000)).to.throw('too many new passwords');
      await queued;
      expect(await logins.hash('third', 5_000)).to.match(/^\$scrypt\$/);
      expect(memory.bytes).to.equal(0);
    });

    it('dropping queued login attempts fails them with BUSY, but the attempt in progress completes', async () => {
      const logins = createVerifier();
      const attempts = ['a', 'b', 'c'].map(guess => logins.logIn('app', guess, '10.0.0.1'));
      logins.dropQueuedAttempts();
      const codes = (await Promise.all(attempts)).map(result => (result as { code: string }).code);
      expect(codes).to.deep.equal(['UNAUTHENTICATED', 'BUSY', 'BUSY']);
    });

    it('a request times out after a minute if it carries a password, and after five seconds otherwise', () => {
      expect(timeoutOf({ op: 'auth' })).to.equal(60_000);
      expect(timeoutOf({ op: 'set-user', timeout: 100 })).to.equal(100);
      expect(timeoutOf({ op: 'set' })).to.equal(5_000);
    });

    it('a wrong password, a user without a password and an unknown user get the same error', async () => {
      const logins = createVerifier();
      expect(await logins.logIn('app', 'app', '10.0.0.1')).to.equal(login);
      const replies = await Promise.all(
        ['app', 'nobody', ''].map(name => logins.logIn(name, 'wrong', '10.0.0.1')),
      );
      expect(replies[0]).to.include({ code: 'UNAUTHENTICATED' });
      for (const reply of replies) expect(reply).to.deep.equal(replies[0]);
    });

    it('the delay after a wrong password doubles with each failure, up to a second', async () => {
      const logins = createVerifier();
      const durations: number[] = [];
      for (let guess = 0; guess < 8; guess += 1) {
        const startedAt = now();
        await logins.logIn('app', `guess ${guess}`, '10.0.0.4');
        // Rounding removes the time of the hash.
        durations.push(50 * Math.round((now() - startedAt) / 50));
      }
      expect(durations).to.deep.equal([0, 50, 100, 200, 400, 800, 1_000, 1_000]);
    });

    it('simultaneous logins of one user compute one password hash', async () => {
      const logins = createVerifier();
      const results = await Promise.all(
        Array.from({ length: 1_000 }, () => logins.logIn('app', 'app', '10.0.0.1')),
      );
      expect(new Set(results)).to.deep.equal(new Set([login]));
    });

    it('wrong passwords from one network delay no other network', async () => {
      const logins = createVerifier();
      await logins.logIn('app', 'app', '2001:db8::1');
      let guesses = 0;
      const flood = Array.from({ length: 100 }, async (_, guess) => {
        const reply = await logins.logIn('app', `guess ${guess}`, `2001:db8:0:0:${guess}::1`);
        // Guesses beyond the queue limit get BUSY from a timer, whatever is being verified at the time.
        if ((reply as { code: string }).code !== 'BUSY') guesses += 1;
        return reply;
      });
      expect(await logins.logIn('app', 'app', '2001:db9::1')).to.equal(login);
      expect(guesses, 'at once').to.equal(0);
      expect(await logins.logIn('other', 'other', '10.0.0.2')).to.equal(access.user('other')?.login);
      expect(guesses, 'in its turn').to.be.below(5);
      const codes = new Set(
        (await Promise.all(flood.slice(40))).map(reply => (reply as { code: string }).code),
      );
      expect(codes, 'beyond what may wait').to.deep.equal(new Set(['BUSY']));
    });

    long.it('wrong passwords from many networks do not lock out a user from another network', async () => {
      const logins = createVerifier();
      for (let network = 0; network < 40; network += 1) {
        for (let guess = 0; guess < 30; guess += 1)
          void logins.logIn('app', `guess ${guess}`, `2001:db8:0:${network}::1`);
      }
      expect(await logins.logIn('other', 'other', '10.0.0.2')).to.equal(access.user('other')?.login);
    });

    it('identical logins share a check as long as their account has room, and then release it', async () => {
      const memory = new Account(10_000);
      const verifier = createVerifier(memory);
      const results = await Promise.all([1, 2, 3].map(() => verifier.logIn('app', 'app', '10.0.0.1')));
      expect(results.map(each => (typeof each === 'number' ? each : each.code))).to.eql([
        login,
        login,
        'BUSY',
      ]);
      expect(memory.bytes).to.equal(0);
    });

    it('a correct password sent amid many guesses gets BUSY, even if the user has logged in before', async () => {
      const logins = createVerifier();
      await logins.logIn('app', 'app', '10.0.0.1');
      for (let guess = 0; guess < 100; guess += 1) void logins.logIn('app', `guess ${guess}`, '10.0.0.1');
      expect(await logins.logIn('app', 'app', '10.0.0.1')).to.include({ code: 'BUSY' });
      expect(await logins.logIn('app', 'app', '10.0.0.1', true), 'from a token').to.equal(login);
    });

    it('identical logins share a check as long as their account has room, and then release it', async () => {
      const memory = new Account(10_000);
      const verifier = createVerifier(memory);
      const results = await Promise.all([1, 2, 3].map(() => verifier.logIn('app', 'app', '10.0.0.1')));
      expect(results.map(each => (typeof each === 'number' ? each : each.code))).to.eql([
        login,
        login,
        'BUSY',
      ]);
      expect(memory.bytes).to.equal(0);
    });

    it('a correct password sent amid many guesses gets BUSY, even if an identical login is already pending', async () => {
      const logins = createVerifier();
      const guess = (n: number) => void logins.logIn('app', `guess ${n}`, '10.0.0.1');
      guess(0);
      const validLogin = logins.logIn('app', 'app', '10.0.0.1');
      for (let n = 1; n < 100; n += 1) guess(n);
      expect(await logins.logIn('app', 'app', '10.0.0.1')).to.include({ code: 'BUSY' });
      expect(await validLogin).to.equal(login);
    });

    long.it(
      'clients that retry an outdated password delay no other login, even from the same address',
      async () => {
        const logins = createVerifier();
        await logins.logIn('app', 'app', '10.0.0.1');
        let rejected = 0;
        for (let n = 0; n < 3_000; n += 1) {
          void logins.logIn('app', 'outdated', `10.0.1.${n % 200}`).then(() => {
            rejected += 1;
          });
        }
        const attempts = Array.from({ length: 1_000 }, (_, n) =>
          logins.logIn('app', 'app', `10.0.1.${n % 250}`),
        );
        expect(new Set(await Promise.all(attempts))).to.deep.equal(new Set([login]));
        expect(rejected).to.equal(0);
      },
    );

    it('guesses before a password is cached do not count against its later logins', () => {
      const cache = new PasswordCache(new VerifiedPasswords(() => access));
      const user = { login: 1, hash: 'hash' };
      const right = fingerprintOf('right', user.hash);
      const guess = () => {
        for (let n = 0; n < 20; n += 1) cache.lookUp(user, fingerprintOf(`${n}`, user.hash), 'host', 0);
      };
      guess();
      cache.add(user, right, 'host');
      expect(cache.lookUp(user, right, 'host', 0)).to.equal(true);
      guess();
      expect(cache.lookUp(user, right, 'host', 0), 'after guesses that count').to.equal(false);
    });

    it('guesses from many addresses share a rate limit, which exempts addresses the user has logged in from', () => {
      const cache = new PasswordCache(new VerifiedPasswords(() => access));
      const user = { login: 1, hash: 'hash' };
      const fingerprint = (n: number) => fingerprintOf(`${n}`, user.hash);
      const right = fingerprint(255);
      cache.add(user, right, 'known');
      for (let n = 0; n < 99; n += 1) cache.lookUp(user, fingerprint(n), `address ${n}`, 0);
      expect(cache.lookUp(user, right, 'early', 0)).to.equal(true);
      cache.lookUp(user, fingerprint(99), 'address 99', 0);
      const hits = ['late', 'early', 'known'].map(address => cache.lookUp(user, right, address, 0));
      expect(hits).to.deep.equal([false, true, true]);
      expect(cache.lookUp(user, right, 'late', 1_000), 'a second later').to.equal(true);
    });

    long.it('repeated wrong passwords are reported with their address, but without the user', async () => {
      const logins = createVerifier();
      const source = '10.0.0.9';
      for (let guess = 0; !events.some(({ address }) => address === source); guess += 1) {
        expect(guess).to.be.below(21);
        await logins.logIn('app', `${guess}`, source);
      }
      expect(events.at(-1)?.message).to.equal('10.0.0.9 has sent 20 wrong passwords for one user');
    });
  }),
);

describe('the real scrypt', () => {
  long.it('password hashes have a random salt, and users can log in with them', async () => {
    const [hash, secondHash] = [
      await hashPassword(systemPlatform, 'secret'),
      await hashPassword(systemPlatform, 'secret'),
    ];
    expect(hash)
      .to.match(/^\$scrypt\$ln=14,r=8,p=5\$/)
      .and.not.equal(secondHash);
    const next = new Access().withChange({ op: 'set-user', user: 'new', hash }, undefined) as Access;
    const logins = new PasswordVerifier(() => next, systemPlatform, new Account(0));
    expect(await logins.logIn('new', 'secret', '10.0.0.1')).to.equal(next.user('new')?.login);
  });
});
