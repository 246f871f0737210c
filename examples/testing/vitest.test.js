// Tests with a store of their own. Run them with: npx vitest run examples/testing/vitest.test.js
import { connect } from 'raftline';
import { startStore } from 'raftline/testing';
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest';

let store;
let client;
let settings;

beforeAll(async () => {
  store = await startStore();
  client = connect(store.address);
  settings = client.settings('/app/', { newCheckout: false });
});
beforeEach(async () => {
  await client.remove({ prefix: '' });
  await client.sync();
});
afterAll(async () => {
  await client.close();
  await store.close();
});

test('a setting has the value that was written', async () => {
  await client.set('/app/newCheckout', 'true');
  await client.sync();
  expect(settings.newCheckout).toBe(true);
});

test('a test sees nothing of the one before', () => {
  expect(settings.newCheckout).toBe(false);
});
