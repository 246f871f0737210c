import { expect } from 'chai';
import { buildEndpoints } from '../../../../server/api/etcd/endpoints.ts';
import { errorFromThrown } from '../../../../server/api/etcd/errors.ts';
import { rejection, textOf } from './scripted-node.ts';

describe('the errors of the etcd port', () => {
  it('a feature level that is too low is named, and is retryable unless the level is held', () => {
    const errors = [
      rejection('CHANGE_IN_PROGRESS', { level: 8 }),
      rejection('CHANGE_IN_PROGRESS', { level: 8, retry: false }),
      rejection('CHANGE_IN_PROGRESS'),
      rejection('BAD_REQUEST', { level: 8 }),
    ];
    expect(errors.map(textOf)).to.deep.equal([
      'UNAVAILABLE: why',
      'FAILED_PRECONDITION: why',
      'UNAVAILABLE: etcdserver: unhealthy cluster',
      'INVALID_ARGUMENT: why',
    ]);
  });

  it('anything else that is thrown becomes an internal error', () => {
    for (const thrown of [new Error('bug'), 'bug'])
      expect(textOf(errorFromThrown(thrown))).to.equal('INTERNAL: internal error: bug');
    expect(errorFromThrown('bug').name).to.equal('EtcdError');
  });

  it('an error has no stack trace, and other errors keep theirs', () => {
    expect(errorFromThrown('bug').stack).not.to.include('\n');
    expect(new Error('bug').stack).to.include('\n');
  });

  it('an error can be made while `Error` is read-only, as under --frozen-intrinsics', () => {
    Object.defineProperty(Error, 'stackTraceLimit', { writable: false });
    try {
      expect(errorFromThrown('bug').name).to.equal('EtcdError');
    } finally {
      Object.defineProperty(Error, 'stackTraceLimit', { writable: true });
    }
  });

  it('a handler needs a method in the schema, and a method without a handler has no path', () => {
    expect(() => buildEndpoints({ 'etcdserverpb.KV': { Get: () => {} } })).to.throw(
      'has no method etcdserverpb.KV/Get',
    );
    expect([...buildEndpoints({ 'etcdserverpb.KV': { Put: () => {} } }).keys()]).to.deep.equal([
      '/etcdserverpb.KV/Put',
      '/v3/kv/put',
    ]);
  });
});
