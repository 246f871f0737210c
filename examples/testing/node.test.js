// Tests with a store of their own. Run them with: node --test examples/testing/node.test.js
import assert from 'node:assert/strict';
import { after, before, beforeEach, test } from 'node:test';
import { connect } from 'raftline';
import { startStore } from 'raftline/testing';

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

test('a setting has the value that was written', async () => {
  await client.set('/app/newCheckout', 'true');
  await client.sync();
  assert.equal(settings.newCheckout, true);
});

test('a test sees nothing of the one before', () => {
  assert.equal(settings.newCheckout, false);
});
