import { expect } from 'chai';
import { methodsOf } from '../../../../server/api/etcd/codec.ts';
import { messageFromJson } from '../../../../server/api/etcd/json-messages.ts';

describe('a request of the etcd JSON gateway', () => {
  it('a request is rejected if it is nested deeper than any valid transaction', () => {
    const method = methodsOf('etcdserverpb.KV').get('Txn');
    if (method === undefined) throw new Error('there is no Txn');
    const parse = (depth: number) => () =>
      messageFromJson(
        method.request,
        JSON.parse(`${'{"success":[{"request_txn":'.repeat(depth)}{}${'}]}'.repeat(depth)}`),
      );
    expect(parse(128)).not.to.throw();
    expect(parse(20_000)).to.throw('nested deeper than');
  });
});
