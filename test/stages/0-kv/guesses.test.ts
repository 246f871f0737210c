import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { expect } from 'chai';
import { checkRequest } from '../../../src/wire/request.ts';
import { validate } from '../../../stages/0-kv/request.ts';
import { createKvServer } from '../../../stages/0-kv/server.ts';
import { LineClient } from '../../../tools/shared/line-client.ts';

describe('a first guess at the protocol', () => {
  for (const value of [42, true, { host: 'db' }, ['a', 'b']])
    it(`the error for the value ${JSON.stringify(value)} shows it as a string`, () => {
      const request = { op: 'set', key: '/a', value };
      const accepted = `"value":${JSON.stringify(JSON.stringify(value))}`;
      expect(() => validate(request), 'the small server').to.throw(accepted);
      expect(() => checkRequest(request, 0), 'production').to.throw(accepted);
    });

  it('an operation that only the production node has is refused with the command that runs that node', () => {
    expect(() => validate({ op: 'txn' })).to.throw('npx raftline lab 0');
  });

  it('the small server answers help set with examples that work', async () => {
    const server = createKvServer().listen(0, '127.0.0.1');
    await once(server, 'listening');
    const client = await LineClient.connect(`127.0.0.1:${(server.address() as AddressInfo).port}`);
    try {
      client.send('help set\r');
      const reply = await client.readLine();
      const { examples } = JSON.parse(reply);
      const firstOps = reply.match(/\b(?:set|get|list|remove|ping)\b/g)?.slice(0, 4);
      expect(firstOps, 'the first operations').to.deep.equal(['set', 'get', 'list', 'remove']);
      for (const example of examples) expect(await client.request(example)).to.include({ ok: true });
    } finally {
      await client.close();
      server.close();
    }
  });
});
