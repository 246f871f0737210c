import { expect } from 'chai';
import { long, slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { Importing } from './importing.ts';

const AMBIGUOUS = 'debug: no\nzip: 01234\nlist:\n  - {tls: On}\n  - 0644\n';

describe(
  'an unquoted yes, no, on or off, or an integer with a leading zero',
  simulated(() => {
    const p = new Importing();

    it('is refused with each line and both spellings, also in a list', async () => {
      const message = await p.refusalOf('a.yaml', AMBIGUOUS);
      expect(message.match(/line \d|write \w+ or "\w+"/g)).to.deep.equal([
        ...['line 1', 'write false or "no"', 'line 2', 'write 668 or "01234"'],
        ...['line 4', 'write true or "On"', 'line 5', 'write 420 or "0644"'],
      ]);
    });

    slow.it('is not a date, a time, y, False, zero or a name', async () => {
      expect(await p.import('a.yaml', 'on: [2026-01-31, 12:30, y, False, 0, 0.5]\n007: "no"')).to.equal('');
      expect(await p.rendered()).to.deep.equal({
        on: ['2026-01-31', '12:30', 'y', false, 0, 0.5],
        '007': 'no',
      });
    });

    slow.it('is not shown if it is sensitive, by import or by edit', async () => {
      await p.client.setPolicy('/p/', { sensitive: ['*pin'] });
      const text = 'pin: 04711\nusers: [{pin: 04712}]';
      for (const message of [await p.refusalOf('a.yaml', text), (await p.edit(text)).err])
        expect(message.replace(/\/tmp\S+/g, ''))
          .to.match(/line 1 \(pin\).*put it in quotes; line 2 \(users\)/)
          .and.not.match(/471|250[56]/);
    });

    slow.it('is a string if the schema asks for one, and no other type fits', async () => {
      const text = { type: 'string' };
      const list = { items: { ...text, type: ['string', 'object'], properties: { tls: { enum: ['On'] } } } };
      const properties = { debug: text, zip: text, list, mode: { type: ['string', 'boolean'] } };
      await p.client.setPolicy('/p/', { schema: { properties } });
      await p.import('a.yaml', AMBIGUOUS);
      expect(await p.rendered()).to.deep.equal({ debug: 'no', zip: '01234', list: [{ tls: 'On' }, '0644'] });
      expect(await p.refusalOf('a.yaml', 'mode: off')).to.include('write false or "off"');
    });

    for (const [meaning, texts, zip, item] of [
      ['strings', { list: '[{"tls":"On"},"0644"]' }, '01234', '0644'],
      ['numbers', { list: '[{"tls":"On"},420]', '.raftline-outline': '{"zip":"yaml"}' }, 668, 420],
    ] as const)
      long.it(`passes if it is stored already, and stored ${meaning} stay such`, async () => {
        await p.store({ debug: 'no', zip: '01234', ...texts });
        for (const _ of ['first import', 'second import']) await p.import('a.yaml', `${AMBIGUOUS}  - new\n`);
        expect(await p.rendered()).to.deep.equal({ debug: 'no', zip, list: [{ tls: 'On' }, item, 'new'] });
        const message = await p.refusalOf('a.yaml', AMBIGUOUS.replace('no', 'yes').replace('0644', '0755'));
        expect(message.match(/line \d/g)).to.deep.equal(['line 1', 'line 5']);
      });
  }),
);
