import { expect } from 'chai';
import { setRoomMaker } from '../../../src/document/heap-room.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe(
  'concurrent large writes with little heap free',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 3 });

    const leaveFree = (freeBytes: number, isOverrunTolerated = false) =>
      setRoomMaker(bytes => 2 * bytes <= freeBytes, { allowOverrun: () => isOverrunTolerated });

    afterEach(() => setRoomMaker(() => true));

    async function codesOf(
      id: string,
      count: number,
      firstCharacter: string,
      length = 900_000,
    ): Promise<string[]> {
      const request = { op: 'set', key: 'k', value: firstCharacter.padEnd(length, 'v') };
      const replies = await Promise.all(Array.from({ length: count }, () => cluster.request(id, request)));
      return replies.map(({ error }) => error?.code ?? 'ok').sort();
    }

    it('only one with two-byte text waits for a leader', async () => {
      const [leader = '', follower = '', other = ''] = await cluster.idsFromLeader();
      for (const id of [leader, other]) await cluster.stop(id);
      await advance(500);
      leaveFree(10_000_000);
      const codes = await codesOf(follower, 3, '€');
      expect(
        codes.filter(code => code === 'BUSY'),
        codes.join(),
      ).to.have.length(2);
    });

    for (const [role, index] of [
      ['leader', 0],
      ['follower', 1],
    ] as const) {
      it(`a ${role} takes one large write with two-byte text at a time, a few smaller ones, and any number of others`, async () => {
        const id = (await cluster.idsFromLeader())[index] ?? '';
        leaveFree(10_000_000);
        expect({
          alone: await codesOf(id, 1, '€'),
          together: await codesOf(id, 3, '€'),
          smaller: await codesOf(id, 4, '€', 400_000),
          latin: await codesOf(id, 3, 'é'),
        }).to.eql({
          alone: ['ok'],
          together: ['BUSY', 'BUSY', 'ok'],
          smaller: ['ok', 'ok', 'ok', 'ok'],
          latin: ['ok', 'ok', 'ok'],
        });
      });

      it(`a ${role} that would survive an overrun rejects such writes only once its heap is exhausted`, async () => {
        const id = (await cluster.idsFromLeader())[index] ?? '';
        leaveFree(6_000_000, true);
        expect(await codesOf(id, 3, '€')).to.eql(['ok', 'ok', 'ok']);
        leaveFree(4_000_000, true);
        expect(await codesOf(id, 3, '€')).to.eql(['BUSY', 'BUSY', 'ok']);
      });
    }
  }),
);
