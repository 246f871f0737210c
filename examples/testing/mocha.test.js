// Tests with a store of their own. Run them with: npx mocha examples/testing/mocha.test.js
import assert from 'node:assert/strict';
import { connect } from 'raftline';
import { startStore } from 'raftline/testing';

describe('settings', () => {
  let store;
  let client;
  let settings;

  before(async () => {
    store = await startStore();
    client = connect(store.address);
    settings = client.settings('/app/', { newCheckout: false });
  });
  beforeEach(async () => {
    await client.remove({ prefix: '' });
    await client.sync();
  });
  after(async () => {
    await client.close();
    await store.close();
  });

  it('have the value that was written', async () => {
    await client.set('/app/newCheckout', 'true');
    await client.sync();
    assert.equal(settings.newCheckout, true);
  });

  it('have their defaults in the next test', () => {
    assert.equal(settings.newCheckout, false);
  });
});
