import { expect } from 'chai';
import { FeatureFixture } from '../../shared/feature-fixture.ts';

describe('editing a key with a lease', function () {
  this.timeout(120_000).slow(20_000);
  let fixture: FeatureFixture;

  before(async () => {
    fixture = new FeatureFixture();
    await fixture.start();
    await fixture.logIn({ write: ['/app/'] });
    fixture.env.VISUAL = `sh ${fixture.write('editor.sh', 'echo edited > "$1"')}`;
  });
  after(() => fixture.close());

  it('edit detaches a key from the lease of another user, and warns that it will not expire', async () => {
    const { lease } = await fixture.admin.grant(3_600);
    await fixture.admin.set('/app/a', 'original', { lease });
    const { status, err } = await fixture.run('edit', '/app/a');
    expect(status, err).to.equal(0);
    expect(err).to.include(`detached from lease ${lease}`);
    const entry = await fixture.admin.get('/app/a');
    expect([entry.value, entry.lease]).to.deep.equal(['edited', undefined]);
  });

  it('edit --keep-lease keeps a lease of the same user', async () => {
    await fixture.run('set', '/app/b', 'original', '--ttl', '3600');
    const { lease } = await fixture.admin.get('/app/b');
    expect(lease).to.be.a('number');
    expect(await fixture.run('edit', '/app/b', '--keep-lease')).to.include({ status: 0, err: '' });
    expect(await fixture.admin.get('/app/b')).to.include({ value: 'edited', lease });
  });
});
