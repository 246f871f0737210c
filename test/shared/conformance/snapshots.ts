import { expect } from 'chai';
import { decodeRecord } from '../../../server/disk/record.ts';
import { slow } from '../long.ts';
import { expectRejection, type Subject, setAll } from './subject.ts';

/** What the line protocol promises of `snapshot` and `backup`. */
export function snapshots({ connect, uniquePrefix }: Subject): void {
  describe('snapshots and backups', () => {
    slow.it('snapshot compacts the log of a node, but retains the most recent entries', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      await setAll(client, [`${keyPrefix}a`, `${keyPrefix}b`]);
      await client.request({ op: 'get', key: `${keyPrefix}a` }); // so that the queried node has applied it, too
      const { applied } = await client.request('status');
      const { ok, index, term } = await client.request({ op: 'snapshot', timeout: 20_000 }, 20_000);
      expect(ok).to.equal(true);
      expect(index).to.be.at.least(applied);
      expect(term).to.be.at.least(1);
      const { snapshot, log } = await client.request('status');
      expect(snapshot.index).to.be.at.least(index);
      expect(snapshot.bytes).to.be.greaterThan(0);
      expect(index - log.first).to.be.at.most(1_000);
      expect(log.last).to.be.at.least(index);
      expect((await client.request({ op: 'get', key: `${keyPrefix}b` })).value).to.equal('v');
    });

    slow.it('backup sends the whole store in chunks, and then its hash and log index', async () => {
      const client = await connect();
      const keyPrefix = uniquePrefix();
      await setAll(client, [`${keyPrefix}ä\u{1f600}\n`]);
      client.send({ op: 'backup', id: 'copy', timeout: 20_000 });
      let text = '';
      let line = JSON.parse(await client.readLine());
      for (; line.chunk !== undefined; line = JSON.parse(await client.readLine())) {
        expect(line).to.have.all.keys('chunk');
        text += line.chunk;
      }
      expect(line).to.include({ id: 'copy', ok: true });
      expect(line.hash).to.be.a('string');
      expect(line.applied).to.be.a('number');
      const records = text.trimEnd().split('\n').map(decodeRecord);
      expect(records).not.to.include(undefined);
      const keys = records.filter(Array.isArray).map(([key]) => key as string);
      expect(keys).to.include(`${keyPrefix}ä\u{1f600}\n`);
      const { hash, applied } = await client.request('hash');
      if (applied === line.applied) expect(hash).to.equal(line.hash);
    });

    it('snapshot and backup reject unknown fields', async () => {
      const client = await connect();
      expectRejection(await client.request({ op: 'snapshot', index: 1 }), 'BAD_REQUEST');
      expectRejection(await client.request({ op: 'backup', prefix: '/a' }), 'BAD_REQUEST');
    });
  });
}
