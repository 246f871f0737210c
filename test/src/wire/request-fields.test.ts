import { expect } from 'chai';
import { sendRequest } from '../../../cli/program/command-context.ts';
import { contextOfClient } from '../../../client/config/target.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe(
  'the types of requests',
  simulated(() => {
    const cluster = TestCluster.forSuite({ nodes: 1 });

    it('a field that a node rejects does not compile, except in the public `request`', async () => {
      const client = cluster.client();
      const context = contextOfClient(client);
      const misspelt = { key: '/a', value: '1', tll: 5 };
      const requestsByWrongField = {
        // @ts-expect-error: misspelt in a literal
        kye: () => context.request('remove', { kye: '/a' }),
        // @ts-expect-error: misspelt in a variable
        tll: () => context.request('set', misspelt),
        // @ts-expect-error: misspelt in a spread
        limt: () => sendRequest({ client }, 'list', { prefix: '/', ...{ limt: 1 } }),
        // @ts-expect-error: misspelt in a step of a transaction
        'then[0].perv': () => context.request('txn', { then: [{ op: 'remove', key: '/a', perv: true }] }),
        // @ts-expect-error: missing
        value: () => context.request('set', { key: '/a' }),
        // @ts-expect-error: of another type
        ttl: () => sendRequest({ client }, 'grant', { ttl: '5' }),
        newer: () => client.request('ping', { newer: true }),
      };
      for (const [field, send] of Object.entries(requestsByWrongField))
        expect(await failureOf(send())).to.nested.include({ code: 'BAD_REQUEST', 'failure.field': field });
    });
  }),
);
