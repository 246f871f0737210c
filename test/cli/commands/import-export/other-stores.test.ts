import { expect } from 'chai';
import { slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { Importing } from './importing.ts';

const base64 = (text: string) => Buffer.from(text).toString('base64');

describe(
  'the listing of another store',
  simulated(() => {
    const p = new Importing();

    it("skips Consul's keys of a session, and says how many of the others had flags", async () => {
      const items = [
        { Key: 'lock', Flags: 7, Session: 'adf4238a' },
        { Key: 'plain', Flags: 0 },
        { Key: 'a', Flags: 42 },
        { Key: 'b', Flags: 1 },
      ].map(item => ({ ...item, Value: base64('x') }));
      expect(await p.import('kv.json', JSON.stringify(items)))
        .to.include("2 keys had Consul's flags")
        .and.include('1 key skipped');
      expect(await p.stored()).to.deep.equal({ plain: 'x', a: 'x', b: 'x' });
    });

    slow.it('is refused if etcd has listed no value at all, and it would empty a stored one', async () => {
      const listing = (...kvs: object[]) =>
        JSON.stringify({ header: { revision: 1 }, kvs, count: kvs.length });
      const [a, b] = [{ key: base64('a') }, { key: base64('b') }];
      await p.import('kv.json', listing(a, b));
      await p.store({ b: 'filled' });
      expect(await p.refusalOf('kv.json', listing(a, b))).to.include(
        'would empty /p/b; run etcdctl get without --keys-only',
      );
      await p.import('kv.json', listing({ ...a, value: base64('x') }, b));
      expect(await p.stored()).to.deep.equal({ a: 'x', b: '' });
    });
  }),
);
