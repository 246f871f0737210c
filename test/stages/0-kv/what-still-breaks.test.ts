import { expect } from 'chai';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { serveNode } from '../../shared/nodes.ts';

describe('what still breaks at stage 0', () => {
  it('a restart loses all data, acknowledged writes included', async () => {
    const first = await serveNode(0);
    try {
      const client = await LineClient.connect(first.address);
      const set = await client.request({ op: 'set', key: '/app/db', value: 'pg' });
      expect(set).to.include({ ok: true, mod: 1 });
      await client.close();
    } finally {
      await first.end();
    }
    const second = await serveNode(0);
    try {
      const client = await LineClient.connect(second.address);
      expect(await client.request({ op: 'get', key: '/app/db' })).to.include({ value: null, rev: 0 });
      await client.close();
    } finally {
      await second.end();
    }
  });
});
