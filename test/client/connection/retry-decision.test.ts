import { expect } from 'chai';
import { Call, type CallRequest } from '../../../client/connection/call.ts';
import { type Cause, decideRetry, type Retry } from '../../../client/connection/retry-decision.ts';
import { localError } from '../../../client/errors.ts';
import type { Clock } from '../../../src/ports/clock.ts';
import type { ErrorCode } from '../../../src/wire/errors.ts';

const TIMEOUT_MS = 5_000;

interface History extends Partial<Pick<Call, 'attempts' | 'encryption' | 'hasMetStaleLogin'>> {
  readonly hasSession?: boolean;
  /** Whether an earlier attempt got no reply. */
  readonly isUnanswered?: boolean;
}

function callOf(request: Omit<CallRequest, 'timeout'>, history: History): Call {
  const { hasSession, isUnanswered, ...state } = history;
  const call = new Call({ now: () => 0 } as Clock, { ...request, timeout: TIMEOUT_MS });
  if (hasSession) call.sessionStamp = { session: 1, seq: 1 };
  if (isUnanswered) call.noteUnanswered('n1');
  return Object.assign(call, { attempts: 1 }, state);
}

const SET = { op: 'set', fields: { key: '/a', value: '1' } };
const CALLS = {
  'a read': callOf({ op: 'get', fields: { key: '/a' } }, { isUnanswered: true }),
  'a read in its third attempt': callOf({ op: 'get', fields: { key: '/a' } }, { attempts: 3 }),
  'a read that has met a stale login': callOf({ op: 'get', fields: {} }, { hasMetStaleLogin: true }),
  'a watch': callOf({ op: 'watch', fields: { key: '/a' } }, {}),
  'the opening of a session': callOf({ op: 'session', fields: {}, isInternal: true }, {}),
  'a write without a session': callOf(SET, {}),
  'a write in a session': callOf(SET, { hasSession: true }),
  'an unanswered write in a session': callOf(SET, { hasSession: true, isUnanswered: true }),
  'a write that was encrypted twice': callOf(SET, { hasSession: true, encryption: 'rechecked' }),
  'an unanswered grant': callOf(
    { op: 'grant', fields: { ttl: 5 } },
    { hasSession: true, isUnanswered: true },
  ),
  "a grant in the caller's session": callOf({ op: 'grant', fields: { ttl: 5, session: 1, seq: 1 } }, {}),
  'a change of members that was not sent': callOf({ op: 'remove-node', fields: { node: 'n3' } }, {}),
  'an unanswered change of members': callOf({ op: 'remove-node', fields: {} }, { isUnanswered: true }),
};

function errorOf(code: ErrorCode, details = {}, failsFast = false): Cause {
  return { kind: 'error', error: localError(code, code, { op: 'any' }, details), failsFast };
}

const CAUSES = {
  'a lost link': { kind: 'link-lost' },
  silence: { kind: 'silence' },
  'a replaced cluster': { kind: 'cluster-replaced' },
  CONFLICT: errorOf('CONFLICT'),
  NOT_LEADER: errorOf('NOT_LEADER'),
  LEADER_LOST: errorOf('LEADER_LOST'),
  BUSY: errorOf('BUSY'),
  SESSION_EXPIRED: errorOf('SESSION_EXPIRED'),
  NOT_INITIALISED: errorOf('NOT_INITIALISED'),
  'NOT_INITIALISED with failFast': errorOf('NOT_INITIALISED', {}, true),
  'a full table': errorOf('BUSY', { limit: 100 }),
  'a rate limit': errorOf('LIMIT_REACHED', { resource: 'rate', retry: true, wait: 300 }),
  'a stale login': errorOf('UNAUTHENTICATED', { loginAccepted: true }),
  'a wrong password': errorOf('UNAUTHENTICATED'),
  'the rejection of plain text': errorOf('BAD_REQUEST', { rule: 'encrypt' }),
} satisfies Record<string, Cause>;

const NEVER = undefined;
const AT_ONCE = { delayMs: 0 };
const BACKOFF = { delayMs: 25 };
const IN_NEW_SESSION: Retry = { delayMs: 0, needs: 'new-session' };

type Row = [
  call: keyof typeof CALLS,
  cause: keyof typeof CAUSES,
  retry: Retry | undefined,
  circumstances?: { now?: number; canEncrypt?: boolean },
];

const ROWS: Row[] = [
  ['a read', 'a lost link', AT_ONCE],
  ['a write in a session', 'a lost link', AT_ONCE],
  ['a write without a session', 'a lost link', NEVER],

  ['a read', 'silence', AT_ONCE],
  ['a read', 'silence', NEVER, { now: TIMEOUT_MS }],
  ['a write in a session', 'silence', AT_ONCE],
  ['a write without a session', 'silence', NEVER],

  ['a read', 'a replaced cluster', AT_ONCE],
  ['a watch', 'a replaced cluster', NEVER],
  ['a write without a session', 'a replaced cluster', NEVER],
  ['an unanswered grant', 'a replaced cluster', IN_NEW_SESSION],
  ["a grant in the caller's session", 'a replaced cluster', NEVER],
  ['a change of members that was not sent', 'a replaced cluster', AT_ONCE],
  ['an unanswered change of members', 'a replaced cluster', NEVER],

  ['a write in a session', 'CONFLICT', NEVER],
  ['a write without a session', 'NOT_LEADER', AT_ONCE],
  ['a read in its third attempt', 'NOT_LEADER', { delayMs: 100 }],
  ['a write in a session', 'LEADER_LOST', AT_ONCE],
  ['a write without a session', 'LEADER_LOST', NEVER],
  ['a write without a session', 'BUSY', BACKOFF],
  ['a write without a session', 'BUSY', NEVER, { now: TIMEOUT_MS - BACKOFF.delayMs }],
  ['a read', 'NOT_INITIALISED', BACKOFF],
  ['a read', 'NOT_INITIALISED with failFast', NEVER],
  ['a read', 'a rate limit', { delayMs: 300 }],
  ['a write in a session', 'a full table', BACKOFF],
  ['the opening of a session', 'a full table', NEVER],
  ['a read', 'a wrong password', NEVER],
  ['a read', 'a stale login', BACKOFF],
  ['a read that has met a stale login', 'a stale login', NEVER],
  ['a write in a session', 'SESSION_EXPIRED', IN_NEW_SESSION],
  ['an unanswered write in a session', 'SESSION_EXPIRED', NEVER],
  ["a grant in the caller's session", 'SESSION_EXPIRED', NEVER],
  ['a write in a session', 'the rejection of plain text', { delayMs: 0, needs: 'encryption' }],
  ['a write in a session', 'the rejection of plain text', NEVER, { canEncrypt: false }],
  ['an unanswered write in a session', 'the rejection of plain text', NEVER],
  ['a write that was encrypted twice', 'the rejection of plain text', NEVER],
];

describe('the decision to send a call again', () => {
  for (const [call, cause, retry, circumstances] of ROWS) {
    const condition = circumstances ? `, with ${JSON.stringify(circumstances)}` : '';
    it(`after ${cause}, ${call} is ${retry ? 'sent again' : 'not sent again'}${condition}`, () => {
      const defaults = { now: 0, random: () => 0.5, canEncrypt: true };
      const decision = decideRetry(CALLS[call], CAUSES[cause], { ...defaults, ...circumstances });
      expect(decision).to.deep.equal(retry);
    });
  }
});
