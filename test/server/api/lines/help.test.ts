import { expect } from 'chai';
import { helpText } from '../../../../server/api/lines/status.ts';
import { LineClient } from '../../../../tools/shared/line-client.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

describe(
  'the bare word help',
  simulated(() => {
    const cluster = TestCluster.forSuite({ nodes: 1 });

    it('with the name of an operation, shows its example and its fields', async () => {
      const client = await LineClient.connect(cluster.address('n1'));
      client.send('help set\r');
      client.send('help constructor');
      const lines = [await client.readLine()];
      do lines.push(await client.readLine());
      while (lines.at(-1)?.startsWith(' '));
      await client.close();
      expect(JSON.parse(lines[0] ?? '')).to.include({ op: 'set' });
      expect(lines).to.include('    "value" (required): a string');
      expect(lines.at(-1)).to.include('no operation "constructor"');
    });

    it('begins with the basic operations, whose examples work after the quick start', async () => {
      const client = cluster.client();
      await client.set('/app/db', 'pg');
      const lines = helpText(8).split('\n');
      const examples = lines
        .filter(line => line.startsWith('{'))
        .slice(0, 5)
        .map(line => JSON.parse(line));
      expect(lines.at(-1), 'the line that stays on the screen').to.include('set, get, list, remove');
      expect(examples.map(({ op }) => op)).to.deep.equal(['set', 'get', 'list', 'remove', 'quit']);
      for (const { op, ...fields } of examples.slice(0, -1))
        expect(await client.request(op, fields), op).to.have.property('rev');
    });
  }),
);
