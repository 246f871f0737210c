import { expect } from 'chai';
import { AddressList } from '../../../client/connection/addresses.ts';
import type { Link, Reply } from '../../../client/connection/link.ts';
import type { Ask, Question } from '../../../client/connection/link-roles.ts';
import { NodeSearch } from '../../../client/connection/node-search.ts';
import { currentPlatform } from '../../../client/connection/platform.ts';
import { advance, now, simulated } from '../../shared/simulated.ts';

const CURRENT = { ok: true, rev: 1, leader: { id: 'n2' } };

describe(
  'the search for a better node',
  simulated(() => {
    let search: NodeSearch;
    afterEach(() => search.stop());

    /** Starts a search by a client at port 1, which also knows the ports 2 and 3. Nodes answer only through `answer`. */
    function start() {
      const startedAt = now();
      const links: (Link & { port: number; at: number; isClosed: boolean; question: Question })[] = [];
      const events: string[] = [];
      const ask: Ask = ({ port }, question) => {
        const link = {
          name: `127.0.0.1:${port}`,
          port,
          question,
          at: 10 * Math.round((now() - startedAt) / 10),
          isClosed: false,
          destroy: () => Object.assign(link, { isClosed: true }),
        } as unknown as (typeof links)[number];
        links.push(link);
        return link;
      };
      search = new NodeSearch(
        { address: '127.0.0.1:1', ask, moveTo: link => events.push(`move to ${link.name}`) },
        {
          clock: currentPlatform().clock,
          random: () => 0.5,
          addresses: new AddressList([1, 2, 3].map(port => ({ host: '127.0.0.1', port }))),
        },
      );
      search.start();
      const answer = (link: (typeof links)[number] | undefined, reply: object) =>
        link?.question.onAnswer(link, reply as Reply);
      return { links, events, answer };
    }

    it('asks each other address without waiting for an answer, and then one every 4 to 5 s', async () => {
      const { links } = start();
      await advance(9_300);
      expect(links.map(({ port, at, isClosed }) => ({ port, at, isClosed }))).to.deep.equal([
        { port: 2, at: 0, isClosed: true },
        { port: 3, at: 250, isClosed: true },
        { port: 2, at: 4_750, isClosed: true },
        { port: 3, at: 9_250, isClosed: false },
      ]);
    });

    for (const [node, reply] of Object.entries({
      'is behind': { ...CURRENT, behind: true },
      'knows no leader': { ...CURRENT, leader: null },
      'answers with an error': { ok: false, error: { code: 'BUSY' } },
    }))
      it(`passes over a node that ${node}, and moves to the next one`, async () => {
        const { links, events, answer } = start();
        await advance(300);
        answer(links[0], reply);
        answer(links[1], CURRENT);
        await advance(10_000);
        expect({ events, closed: links.map(({ isClosed }) => isClosed) }).to.deep.equal({
          events: ['move to 127.0.0.1:3'],
          closed: [true, false],
        });
      });

    for (const [calmMs, count, pace] of [
      [5_000, 1, 'asks one address at a time'],
      [20_000, 2, 'asks all addresses again'],
    ] as const)
      it(`a search that starts ${calmMs / 1_000} s after the last one ${pace}`, async () => {
        const { links } = start();
        await advance(300);
        search.stop();
        links.length = 0;
        await advance(calmMs);
        search.start();
        await advance(1_000);
        expect(links).to.have.length(count);
      });
  }),
);
