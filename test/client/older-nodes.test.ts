import { expect } from 'chai';
import { type ClientError, connect } from '../../client/client.ts';
import { failureOf, rejection, reply, startScriptedServer } from '../shared/scripted-server.ts';
import { simulated } from '../shared/simulated.ts';

/** The error of a write that the node rejects with this message. */
async function errorFor(message: string): Promise<ClientError> {
  const server = await startScriptedServer(({ id }, socket) =>
    reply(socket, id, rejection('BAD_REQUEST', true, false, { message })),
  );
  const client = connect(server.address);
  try {
    return await failureOf<ClientError>(client.add('/limits/ann', 1, { window: 60 }));
  } finally {
    await client.close();
    await server.close();
  }
}

describe(
  'the client with nodes of an older version',
  simulated(() => {
    it('the rejection of a field that the node is too old to know says to upgrade', async () => {
      // The messages of 0.3.0, with shorter lists of fields.
      for (const [message, field] of [
        ['add has no field "window": its fields are op, id, key', '"window" in add'],
        ['"then[0]": add has no field "window" in a txn: its fields are key, by', '"window" in add'],
        ['AddRequest has no field number 6: its fields are key, by', '"window" in add'],
        ['AddStep has no field number 6: its fields are key, by', '"window" in add'],
        ['set has no field "ttl": its fields are op, id, key', '"ttl" in set'],
        ['SetRequest has no field number 7: its fields are key, value', '"ttl" in set'],
      ] as const)
        expect(await errorFor(message)).to.include({
          code: 'BAD_REQUEST',
          definite: true,
          message: `${message}; to use ${field}, upgrade every node to 0.4.0 or later`,
        });
    });

    it('the rejection of a field that no version knows has no upgrade hint', async () => {
      const message = 'add has no field "windows": did you mean "window"?';
      expect(await errorFor(message)).to.include({ message });
    });
  }),
);
