import { expect } from 'chai';
import { parseAddress } from '../../../../src/wire/address.ts';
import { freeAddress } from '../../../../tools/shared/free-ports.ts';
import { eventually } from '../../../shared/cluster.ts';
import { FeatureFixture } from '../../../shared/feature-fixture.ts';
import { long } from '../../../shared/long.ts';
import { RawClient } from './raw-client.ts';

const TTL_SECONDS = 600;

long.describe('a lock that etcd clients and native clients share', function () {
  this.timeout(60_000);
  let fixture: FeatureFixture;
  let locks: RawClient;

  before(async () => {
    fixture = new FeatureFixture();
    const address = await freeAddress();
    await fixture.start(undefined, { etcd: parseAddress(address) });
    locks = new RawClient(address, 'v3lockpb.Lock');
  });

  after(async () => {
    locks.close();
    await fixture.close();
  });

  it('the etcd lock /locks/NAME and the native lock NAME exclude each other', async () => {
    const { admin } = fixture;
    const { lease } = await admin.request('grant', { ttl: TTL_SECONDS });
    const holders: string[] = [];

    const first = await admin.lock('report', { ttl: TTL_SECONDS });
    const second = locks.call('Lock', { name: '/locks/report', lease }).finally(() => holders.push('etcd'));
    await eventually('the etcd client waits', async () => Number((await admin.status()).watches) >= 2);
    expect(holders).to.deep.equal([]);
    await first.release();
    const { key } = await second;

    let holderKey: string | undefined;
    const onWait = (holder: { key: string }) => {
      holderKey = holder.key;
    };
    const third = admin.lock('report', { ttl: TTL_SECONDS, onWait }).finally(() => holders.push('native'));
    await eventually('the native client waits for the etcd client', () => holderKey === String(key));
    expect(holders).to.deep.equal(['etcd']);
    await locks.call('Unlock', { key: String(key) });
    await (await third).release();
  });
});
