import { expect } from 'chai';
import { ERRORS, failure, RaftlineError } from '../../../src/wire/errors.ts';
import { encodeReply, failed, outcomeOfError } from '../../../src/wire/reply.ts';

describe('errors', () => {
  it('the error codes are exactly those of the protocol specification', () => {
    expect(Object.keys(ERRORS)).to.have.members([
      ...[
        'BAD_JSON',
        'BAD_ENCODING',
        'BAD_REQUEST',
        'UNKNOWN_OP',
        'LINE_TOO_LONG',
        'TOO_LARGE',
        'WRONG_STAGE',
      ],
      ...[
        'CONFLICT',
        'COMPACTED',
        'FUTURE_REV',
        'KEY_NOT_FOUND',
        'LEASE_EXISTS',
        'LEASE_NOT_FOUND',
        'SESSION_EXPIRED',
      ],
      ...['NOT_LEADER', 'NO_LEADER', 'NO_QUORUM', 'NOT_INITIALISED', 'ALREADY_INITIALISED'],
      ...['CHANGE_IN_PROGRESS', 'UNKNOWN_NODE', 'NODE_UNREACHABLE', 'CLUSTER_MISMATCH'],
      ...['BUSY', 'NO_SPACE', 'SLOW_CONSUMER', 'SHUTTING_DOWN'],
      ...['TIMEOUT', 'LEADER_LOST', 'INTERNAL', 'TLS_REQUIRED', 'UNAUTHENTICATED', 'DENIED', 'LIMIT_REACHED'],
    ]);
  });

  it('only TIMEOUT, LEADER_LOST and INTERNAL leave the outcome unknown', () => {
    const open = Object.entries(ERRORS).filter(([, promises]) => !promises.definite);
    expect(open.map(([code]) => code)).to.have.members(['TIMEOUT', 'LEADER_LOST', 'INTERNAL']);
  });

  it('an error takes its `definite` and `retry` flags from its code, unless its details override them', () => {
    expect(failure('CONFLICT', 'words', { key: '/a', mod: 3 })).to.deep.equal({
      ...{ code: 'CONFLICT', message: 'words', definite: true, retry: false, key: '/a', mod: 3 },
    });
    expect(failure('TIMEOUT', 'words', { definite: true })).to.include({ definite: true, retry: true });
  });

  it('an unexpected exception is reported as INTERNAL', () => {
    const knownError = failure('BUSY', 'words');
    expect(outcomeOfError(new RaftlineError(knownError))).to.deep.equal({ ok: false, error: knownError });
    for (const thrown of [new TypeError('oops'), 'oops']) {
      const outcome = outcomeOfError(thrown);
      if (outcome.ok) throw new Error('it is a success');
      expect(outcome.error).to.include({ code: 'INTERNAL', definite: false });
      expect(outcome.error.message).to.contain('oops');
    }
  });
});

describe('encoding replies', () => {
  it('a reply begins with the id of its request, if there was one', () => {
    const outcome = { ok: true, rev: 1, pong: true } as const;
    expect(encodeReply(undefined, outcome)).to.equal('{"ok":true,"rev":1,"pong":true}');
    expect(encodeReply('a"\n', outcome)).to.equal('{"id":"a\\"\\n","ok":true,"rev":1,"pong":true}');
    expect(encodeReply(0, outcome)).to.equal('{"id":0,"ok":true,"rev":1,"pong":true}');
    expect(encodeReply(null, failed(failure('BAD_JSON', 'x')))).to.match(
      /^\{"id":null,"ok":false,"error":\{/,
    );
  });

  it('a reply is encoded exactly as by JSON.stringify', () => {
    const noLease: { lease?: number } = {};
    for (const outcome of [
      { ok: true, rev: 7, key: 'é"', value: null, create: 0, mod: 0, version: 0 },
      { ok: true, rev: 7, prev: { value: 'a', create: 1, mod: 2, version: 2 } },
      { ok: true, rev: 7, keys: ['a', '\n'], next: null, local: true, share: 0.5, lease: noLease.lease },
      failed(failure('CONFLICT', 'words', { key: '/a', mod: 3 })),
    ] as const) {
      expect(encodeReply(undefined, outcome)).to.equal(JSON.stringify(outcome));
    }
  });

  it('a reply is a single line, whatever its values contain', () => {
    const value = '\n\r\u0000\u2028';
    const line = encodeReply('\n', { ok: true, rev: 1, value });
    expect(line).to.not.contain('\n');
    expect(JSON.parse(line)).to.deep.equal({ id: '\n', ok: true, rev: 1, value });
  });
});
