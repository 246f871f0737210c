import { expect } from 'chai';
import {
  abortError,
  clusterReplacedError,
  describeCloseReason,
  errorForCall,
  isConnectionLimit,
  isQuotaExceeded,
  isTruncatedLine,
  replyError,
  socketErrorReason,
  timeoutError,
  withTotalTimeout,
  withUncertainOutcome,
} from '../../client/errors.ts';
import { UNKNOWN_OUTCOME } from '../../src/wire/errors.ts';
import { errorOf } from './scripted-context.ts';

describe('the errors of a client', () => {
  const write = { op: 'set', timeout: 900, isSafe: false, lastError: undefined, unansweredBy: undefined };
  const unanswered = { ...write, unansweredBy: 'n1' };

  it('a malformed error reply is an INTERNAL error that promises nothing', () => {
    const error = replyError(null, 'get', 'n1', '');
    expect(error.failure).to.deep.equal({
      code: 'INTERNAL',
      message: 'the node gave no reason',
      definite: false,
      retry: false,
    });
    expect(error).not.to.have.property('cause');
  });

  it('a timeout or an abort warns of an unknown outcome only for a write that was sent', () => {
    const signal = AbortSignal.abort('why');
    for (const isSafe of [true, false])
      for (const error of [
        timeoutError({ ...write, isSafe }, 'n1'),
        abortError({ ...write, isSafe }, signal, true, 'n1'),
      ])
        expect([error.definite, error.message.includes(UNKNOWN_OUTCOME)]).to.deep.equal([isSafe, !isSafe]);
    expect(abortError(write, signal, false, undefined)).to.include({
      definite: true,
      retry: false,
      cause: 'why',
    });
  });

  it('only a timeout that a node reports with its duration is corrected to the total', () => {
    for (const error of [errorOf('TIMEOUT'), errorOf('BUSY', { timeout: 1 })])
      expect(withTotalTimeout(write, error)).to.equal(error);
    expect(withTotalTimeout(write, errorOf('TIMEOUT', { timeout: 1 })).message).to.equal(
      `set timed out after 900 ms; ${UNKNOWN_OUTCOME}`,
    );
  });

  it('after an unanswered attempt, only errors that prove that the write was not applied stay definite', () => {
    for (const error of [errorOf('CONFLICT'), errorOf('TIMEOUT')])
      expect(withUncertainOutcome(unanswered, error)).to.equal(error);
    expect(withUncertainOutcome(unanswered, errorOf('BUSY')).definite).to.equal(false);
    const errors = [
      errorForCall(write, errorOf('TIMEOUT')),
      errorForCall(unanswered, errorOf('CONFLICT')),
      errorForCall(unanswered, errorOf('TIMEOUT')),
    ];
    expect(errors.map(({ definite }) => definite)).to.deep.equal([true, true, false]);
    expect(errors[2]?.message).to.equal('TIMEOUT it is');
    expect(clusterReplacedError('set', 'n1').definite).to.equal(true);
  });

  it('quotas and connection limits are told apart from rate limits and plain overload', () => {
    const errors = [
      errorOf('LIMIT_REACHED'),
      errorOf('BUSY', { limit: 1 }),
      errorOf('BUSY', { connections: 1 }),
      errorOf('BUSY'),
      errorOf('LIMIT_REACHED', { resource: 'rate' }),
      errorOf('DENIED', { limit: 1, connections: 1 }),
    ];
    expect(errors.filter(isQuotaExceeded)).to.deep.equal(errors.slice(0, 2));
    expect(errors.filter(isConnectionLimit)).to.deep.equal([errors[2]]);
  });

  it('a line counts as truncated only if it starts like a reply and its connection has ended', () => {
    const cases = [
      ['{', true, false],
      ['{', false, true],
      ['{', false, false],
      ['x{', true, true],
    ] as const;
    expect(
      cases.map(([line, readableEnded, destroyed]) => isTruncatedLine(line, { readableEnded, destroyed })),
    ).to.deep.equal([true, true, false, false]);
  });

  it('a socket error without a known code is described by its message', () => {
    expect(describeCloseReason(socketErrorReason(new Error('odd')))).to.equal('failed: odd');
  });

  it('the advice for a socket error is not part of its summary', () => {
    const reason = socketErrorReason(Object.assign(new Error(), { code: 'ERR_SSL_WRONG_VERSION_NUMBER' }));
    expect([reason.summary, describeCloseReason(reason)]).to.deep.equal([
      'does not speak TLS',
      'does not speak TLS: use raftline:// or grpc://, without --tls-ca (ERR_SSL_WRONG_VERSION_NUMBER)',
    ]);
  });
});
