import { join } from 'node:path';
import { expect } from 'chai';
import { parseAddress } from '../../../../src/wire/address.ts';
import { GRPC_STATUS } from '../../../../src/wire/grpc-status.ts';
import { PACKAGE } from '../../../../src/wire/version.ts';
import { freeAddress } from '../../../../tools/shared/free-ports.ts';
import { eventually } from '../../../shared/cluster.ts';
import { FeatureFixture } from '../../../shared/feature-fixture.ts';
import { long } from '../../../shared/long.ts';

long.describe('the etcd port while the feature level is held', function () {
  this.timeout(60_000);
  let fixture: FeatureFixture;
  let address: string;

  beforeEach(() => {
    fixture = new FeatureFixture();
  });

  afterEach(() => fixture.close());

  async function startHeldAt(release: string): Promise<void> {
    address = await freeAddress();
    const backup = join(PACKAGE.directory, 'test', 'released', release, 'backup.ndjson');
    await fixture.start(backup, { holdsLevel: true, etcd: parseAddress(address) });
  }

  async function post(path: string, request = {}): Promise<Record<string, unknown>> {
    const options = { method: 'POST', headers: { connection: 'close' }, body: JSON.stringify(request) };
    return (await (await fetch(`http://${address}/${path}`, options)).json()) as Record<string, unknown>;
  }

  const deleteRange = () => post('v3/kv/deleterange', { key: btoa('/x/'), range_end: btoa('/x0') });
  const waitUntilHealthy = () =>
    eventually('the node is healthy', async () => (await post('health')).health === 'true');

  it('calls and health checks name a hold that disables etcd calls, until it is released', async () => {
    await startHeldAt('0.2.0');
    for (const { code, message } of [await deleteRange(), await post('v3/maintenance/alarm')]) {
      expect(code).to.equal(GRPC_STATUS.FAILED_PRECONDITION);
      expect(message).to.match(/requires feature level 5.*raftline hold-level off/);
    }
    expect(String((await post('v3/maintenance/status')).errors)).to.include('held at 3');
    await eventually('/health names the hold', async () =>
      String((await post('health')).reason).includes('held at 3'),
    );

    await fixture.admin.request('hold-level', { on: false });
    expect(await deleteRange()).to.have.property('header');
    expect(await post('v3/maintenance/alarm')).to.have.property('header');
    await waitUntilHealthy();
  });

  it('a hold that disables no etcd call leaves the port healthy', async () => {
    await startHeldAt('0.3.0');
    expect(await fixture.admin.status()).to.have.property('hold');
    expect(await deleteRange()).to.have.property('header');
    expect(await post('v3/maintenance/alarm')).to.have.property('header');
    await waitUntilHealthy();
  });
});
