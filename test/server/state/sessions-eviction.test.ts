import { expect } from 'chai';
import { QuotaUsage } from '../../../server/state/quota-usage.ts';
import { RetainedResult, Session, Sessions } from '../../../server/state/sessions.ts';
import { FEATURE_LEVEL } from '../../../src/wire/feature-levels.ts';
import { MAX_EVICTABLE_CHARACTERS } from '../../../src/wire/limits.ts';

const LEVEL = FEATURE_LEVEL.boundedSessionResults;
const LARGE = 1_024;
const EMPTY_REPLY = '{"ok":true,"rev":9,"value":""}';

function sessionsOf(count: number): Sessions {
  const sessions = new Sessions(new QuotaUsage());
  for (let id = 1; id <= count; id += 1) sessions.open(60, 0);
  return sessions;
}

function retain(
  sessions: Sessions,
  id: number,
  seq: number,
  characters: number,
  now = 0,
  level: number = LEVEL,
): void {
  const outcome = { ok: true, rev: 9, value: 'x'.repeat(characters - EMPTY_REPLY.length) } as const;
  sessions.retainResult(
    sessions.get(id) as Session,
    seq,
    { fingerprint: { high: 1, low: 2 }, outcome },
    now,
    level,
  );
}

/** For each session, a `+` for each result that it has, and a `-` for each that was evicted. */
const resultsOf = (sessions: Sessions) =>
  [...sessions.entries()]
    .map(({ results }) => results.map(({ outcome }) => (outcome.ok ? '+' : '-')).join(''))
    .join(' ');

/** Checks the totals, which are kept up to date, against those of a table that is built from the content. */
function expectConsistent(sessions: Sessions): void {
  const rebuilt = new Sessions(new QuotaUsage());
  for (const session of sessions.entries()) {
    rebuilt.restore(session);
    for (const result of session.results) rebuilt.restoreResult(session.id, result.seq, result);
  }
  expect([sessions.bytes, String(sessions.digest)]).to.deep.equal([rebuilt.bytes, String(rebuilt.digest)]);
}

/** Multiplies a size during each test of a suite, so that small results reach a limit of many megabytes. */
function magnify(prototype: object, property: string, factor: number): void {
  const original = Object.getOwnPropertyDescriptor(prototype, property) as PropertyDescriptor;
  beforeEach(() => {
    Object.defineProperty(prototype, property, {
      get() {
        return factor * original.get?.call(this);
      },
    });
  });
  afterEach(() => {
    Object.defineProperty(prototype, property, original);
  });
}

describe('the limit on the large results of all sessions, with room for four', () => {
  magnify(RetainedResult.prototype, 'evictableCharacters', MAX_EVICTABLE_CHARACTERS / 4 / LARGE);

  function filled(): Sessions {
    const sessions = sessionsOf(4);
    retain(sessions, 1, 1, 100, 1);
    for (const [id, seq] of [
      [3, 1],
      [3, 2],
      [2, 1],
      [4, 1],
    ] as const)
      retain(sessions, id, seq, LARGE, id === 3 ? 2 : id + 1);
    return sessions;
  }

  it('the least recently used session loses all its large results, but no copy does', () => {
    const sessions = filled();
    const copy = new Sessions(new QuotaUsage(), sessions);
    retain(sessions, 4, 2, LARGE, 9);
    expect([sessions, copy].map(resultsOf)).to.deep.equal(['+ + -- ++', '+ + ++ +']);
    retain(copy, 1, 2, LARGE, 9);
    expect(resultsOf(copy)).to.equal('++ + -- +');
    for (const table of [sessions, copy]) expectConsistent(table);
  });

  it('using a session moves it to the end of the eviction order', () => {
    const sessions = filled();
    sessions.touch(sessions.get(3) as Session, 8);
    retain(sessions, 1, 2, 2 * LARGE, 9);
    expect(resultsOf(sessions)).to.equal('++ - ++ -');
  });

  it('acknowledged results and those of expired sessions make room', () => {
    const sessions = filled();
    sessions.dropResultsThrough(sessions.get(3) as Session, 1);
    retain(sessions, 4, 2, LARGE, 9);
    expect(resultsOf(sessions)).to.equal('+ + + ++');
    Array.from(sessions.expire(60_253));
    retain(sessions, 4, 3, 2 * LARGE, 9);
    expect(resultsOf(sessions)).to.equal('+++');
    expectConsistent(sessions);
  });

  it('an earlier feature level has no such limit, and the excess that it leaves only stops growing', () => {
    const sessions = filled();
    for (const seq of [2, 3]) retain(sessions, 4, seq, LARGE, 9, LEVEL - 1);
    expect(resultsOf(sessions)).to.equal('+ + ++ +++');
    retain(sessions, 1, 2, LARGE, 9);
    expect(resultsOf(sessions)).to.equal('++ + -- +++');
  });
});

describe('the limit on the results of one session, with room for four large ones', () => {
  magnify(Session.prototype, 'characters', 8_388_608 / 4 / LARGE);

  it('the oldest large results are evicted until the rest fit, and small ones never are', () => {
    const sessions = sessionsOf(1);
    const states = [512, LARGE, LARGE, LARGE, 512, 100].map((characters, index) => {
      retain(sessions, 1, index + 1, characters);
      return resultsOf(sessions);
    });
    expect(states.slice(-2)).to.deep.equal(['+++++', '+-++++']);
    expectConsistent(sessions);
  });

  it('an evicted result says that its write was applied, and at which revision', () => {
    const sessions = sessionsOf(1);
    retain(sessions, 1, 1, 5 * LARGE);
    expect(sessions.get(1)?.resultOf(1)?.outcome).to.deep.include({
      code: 'SESSION_EXPIRED',
      details: { definite: false, done: true, rev: 9 },
    });
  });
});

describe('the table of sessions', () => {
  it('an acknowledgement drops the results up to its number, and never lowers the floor', () => {
    const sessions = sessionsOf(1);
    for (const seq of [6, 2, 4]) retain(sessions, 1, seq, 100);
    const states = [3, 4, 1].map(seq => {
      expectConsistent(sessions);
      const { floor, results } = sessions.dropResultsThrough(sessions.get(1) as Session, seq);
      return `${floor}: ${results.map(result => result.seq)}`;
    });
    expect(states).to.deep.equal(['3: 4,6', '4: 6', '4: 6']);
  });

  it('a session is modified in place, except for the first time after the table was copied', () => {
    const sessions = sessionsOf(1);
    const isCopiedByTouch = () => {
      const session = sessions.get(1) as Session;
      sessions.touch(session, 1);
      return sessions.get(1) !== session;
    };
    expect(isCopiedByTouch()).to.equal(false);
    const copy = new Sessions(new QuotaUsage(), sessions);
    expect([isCopiedByTouch(), isCopiedByTouch()]).to.deep.equal([true, false]);
    for (const table of [sessions, copy]) expectConsistent(table);
  });

  it('a result of 2,048 characters is hashed at once, and a shorter one once on demand', () => {
    const fingerprintsFor = (characters: number) => {
      const sessions = sessionsOf(1);
      let count = 0;
      const fingerprint = () => ({ high: ++count, low: 0 });
      const outcome = { ok: true, rev: 9, value: 'x'.repeat(characters - EMPTY_REPLY.length) } as const;
      sessions.restoreResult(1, 1, { fingerprint, outcome });
      const atOnce = count;
      expectConsistent(sessions);
      return [atOnce, count];
    };
    expect([2_047, 2_048].map(fingerprintsFor)).to.deep.equal([
      [0, 1],
      [1, 1],
    ]);
  });

  it('the hash of a session covers its owner', () => {
    const hashes = [undefined, 1, 2].map(
      user => new Session({}, { id: 1, ttl: 60, used: 0, floor: 0, user }).hash.high,
    );
    expect(new Set(hashes).size).to.equal(3);
  });
});
