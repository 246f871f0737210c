import { expect } from 'chai';
import { OPS } from '../../../src/wire/ops.ts';
import { ETCD_WORKLOADS } from './workloads/etcd-methods.ts';
import { OPERATION_WORKLOADS } from './workloads/operations.ts';
import { SERVICES } from './workloads/senders.ts';

describe('the workloads that try to fill a heap', () => {
  it('each row of the operation table has a workload', () => {
    expect(Object.keys(OPERATION_WORKLOADS)).to.have.members(Object.keys(OPS));
  });

  it('each method in proto/etcd has a workload', () => {
    const methods = Object.entries(SERVICES)
      .filter(([, definition]) => !('format' in definition))
      .flatMap(([service, definition]) => Object.keys(definition).map(method => `${service}/${method}`));
    expect(Object.keys(ETCD_WORKLOADS)).to.have.members(methods);
  });
});
