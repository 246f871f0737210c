import { expect } from 'chai';
import { NEW_CLUSTER_OFFSET } from '../../../src/wire/limits.ts';
import { FeatureFixture } from '../../shared/feature-fixture.ts';

describe('past revisions in a restored cluster', function () {
  this.timeout(60_000);
  let fixture: FeatureFixture;

  beforeEach(() => {
    fixture = new FeatureFixture();
  });
  afterEach(() => fixture.close());

  it('a revision from before a restore is rejected with its new number, unless that is compacted', async () => {
    await fixture.start();
    const { rev } = await fixture.admin.set('/p/a', '1');
    await fixture.admin.set('/p/a', '2');
    await fixture.restore();
    const newRev = NEW_CLUSTER_OFFSET + rev;
    async function expectErrors(text: string): Promise<void> {
      for (const [command, name] of Object.entries({
        diff: '/p/',
        rollback: '/p',
        export: '/p/',
        get: '/p/a',
      })) {
        const { err } = await fixture.run(command, name, `--rev=${rev}`);
        expect(err, command).to.include('restored').and.include(text).and.not.include('--history-time');
      }
    }
    await expectErrors(`it is now revision ${newRev}`);
    expect((await fixture.run('diff', '/p/', `--rev=${newRev}`)).out).to.include('~ a: 1 -> 2');

    await fixture.admin.request('compact', { rev: newRev + 1 });
    await expectErrors(`the oldest available revision is ${newRev + 1}`);
    expect((await fixture.run('diff', '/p/', `--rev=${newRev}`)).err).to.include('--history-time');
  });

  it('at a held feature level, a prefix that ends in the byte 7F or BF behaves like any other', async () => {
    await fixture.startHeldAt('0.4.0');
    for (const prefix of ['/\x7f', '/¿']) {
      const { rev } = await fixture.admin.set(`${prefix}a`, '1');
      await fixture.admin.set(`${prefix}a`, '2');
      expect((await fixture.run('diff', prefix, `--rev=${rev}`)).out).to.include('~ a: 1 -> 2');
      expect((await fixture.run('rollback', prefix, `--rev=${rev}`)).err).to.include('hold-level off');
    }
  });
});
