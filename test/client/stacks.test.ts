import { expect } from 'chai';
import { type Client, connect } from '../../client/client.ts';
import { freeAddress } from '../../tools/shared/free-ports.ts';
import { failureOf, rejection, reply, startScriptedServer } from '../shared/scripted-server.ts';
import { simulated } from '../shared/simulated.ts';
import { closeAfterEach } from './closing.ts';

/** The lines of a stack trace, without the frames of Node.js itself, which may come first. */
const withoutNodeFrames = (stack: string) => stack.split('\n').filter(line => !line.includes('(node:'));

describe(
  'the stack of a client error',
  simulated(() => {
    const closeLater = closeAfterEach();

    async function clientOfDenyingNode(): Promise<Client> {
      const node = closeLater(
        await startScriptedServer((request, socket) =>
          reply(socket, request.id, rejection('DENIED', true, false)),
        ),
      );
      return closeLater(connect(node.address));
    }

    it('the stack starts at the call site, followed by the async functions that await the call', async () => {
      const client = await clientOfDenyingNode();
      async function saveSettings() {
        await client.set('/a', '1');
      }
      async function start() {
        await Promise.all([saveSettings()]);
      }
      const { stack = '' } = await failureOf(start());
      const [message, first, ...others] = withoutNodeFrames(stack);
      expect(message).to.equal('ClientError: DENIED it is');
      expect(first).to.match(/at async saveSettings \(.*stacks\.test\.(js|ts):\d+:\d+\)/);
      expect(others.join('\n')).to.match(/at async Promise\.all .*\n.*at async start /);
    });

    it('the stack of a failed watch, lock or transaction names the caller', async () => {
      const client = await clientOfDenyingNode();
      const calls = {
        async followKeys() {
          for await (const _ of client.watch('/a/')) break;
        },
        async takeLock() {
          await client.lock('a');
        },
        // The callback of the transaction read the key, so its line is more useful than that of the `transaction` call.
        async moveMoney() {
          await client.transaction(async function moveMoney(tx) {
            tx.set('/a', (await tx.get('/a')) ?? '');
          });
        },
      };
      for (const [name, call] of Object.entries(calls))
        expect((await failureOf(call())).stack).to.match(new RegExp(`at async .*${name} .*stacks\\.test`));
    });

    it('the stack names the caller if no node was reached', async () => {
      const client = closeLater(connect(await freeAddress(), { failFast: true }));
      async function readSettings() {
        await client.get('/a');
      }
      const [message, first] = withoutNodeFrames((await failureOf(readSettings())).stack ?? '');
      expect(message).to.match(/^ClientError: no node is reachable/);
      expect(first).to.match(/at async readSettings/);
    });
  }),
);
