import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { loadClientCommands } from '../../../cli/commands/client-commands.ts';
import { History, hasSecret } from '../../../cli/prompt/history.ts';
import { generateKeyPair } from '../../../client/age/age.ts';
import type { Client } from '../../../client/client.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe('the history file of the prompt', function () {
  this.timeout(60_000);
  const cluster = TestCluster.forSuite({ nodes: 1 });

  async function keptOf(client: Client, lines: readonly string[]): Promise<string[]> {
    const directory = mkdtempSync(join(tmpdir(), 'raftline-history-'));
    const commands = await loadClientCommands();
    const history = new History(line => hasSecret(client, commands, line), join(directory, 'history'));
    for (const line of lines) history.add(line);
    await history.flush();
    const kept = history.load().reverse();
    rmSync(directory, { recursive: true });
    return kept;
  }

  it('leaves out each line that may have a value which a policy masks or encrypts', async () => {
    const client = cluster.client();
    await client.setPolicy('/app/', {
      encrypt: ['*/pin'],
      recipients: [(await generateKeyPair()).recipient],
    });
    await client.setPolicy('/masked/', { sensitive: ['dsn'] });
    const secret = [
      'set /app/db/pin 1234',
      `set /app/db '{"pin":1234}'`,
      'set --ttl 5 /masked/dsn x',
      'set /app/db/pin "1234',
      'set /other/API_TOKEN abc',
      'sett /app/db/pin 1234',
      '{"op":"set","key":"/app/db/pin","value":"1234"}',
      `txn '{"then":[{"op":"set","key":"/masked/dsn","value":"x"}]}'`,
    ];
    const harmless = [
      'set /app/db/host pg',
      'get /app/db/pin',
      'add /app/db/pin 1',
      '{"op":"set","key":"/other","value":"1"}',
      'help set',
    ];
    expect(await keptOf(client, [...secret, ...harmless])).to.deep.equal(harmless);
  });

  it('judges a line with --address by the policies of that cluster', async () => {
    await cluster.client().setPolicy('/remote/', { sensitive: ['dsn'] });
    const unused = cluster.client();
    await unused.close();
    const lines = ['dsn', 'host'].map(name => `set /remote/${name} x --address ${cluster.addresses[0]}`);
    expect(await keptOf(unused, lines)).to.deep.equal(lines.slice(1));
  });

  it('keeps no value while the policies cannot be read', async () => {
    const client = cluster.client();
    await client.close();
    expect(await keptOf(client, ['set /other 1', 'get /other'])).to.deep.equal(['get /other']);
  });
});
