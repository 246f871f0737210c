import { expect } from 'chai';
import type { Forward } from '../../../server/peers/forward-messages.ts';
import type { LineClient, Reply } from '../../../tools/shared/line-client.ts';
import { FaultyCluster } from '../../shared/faulty-cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { cheapHash } from '../../shared/passwords.ts';
import { advance, now, simulated, simulation } from '../../shared/simulated.ts';
import { withThresholds } from '../../shared/thresholds.ts';

const WINDOW_BYTES = 65_536;
/** Some round trips and fsyncs, but less than a sweep. */
const REPEAT_MS = 50;

const add = (fields: object = {}) => ({ op: 'add', key: '/count', by: 1, ...fields });
const codeOrValue = ({ error, value }: Reply) => error?.code ?? Number(value);

describe(
  'a request at a follower whose leader falls silent',
  simulated(() => {
    withThresholds({ forwardWindowBytes: WINDOW_BYTES });
    const nodes = FaultyCluster.forEachTest();
    const { cluster } = nodes;
    /** A connection to n2, a follower of n1. */
    let client: LineClient;
    let session: number;

    beforeEach(async () => {
      await nodes.bootstrap();
      await advance(500); // until the followers are connected to each other too
      client = await cluster.connect(cluster.address('n2'));
      ({ session } = await client.request({ op: 'session' }));
    });
    afterEach(() => client.close());

    /** Resolves with the time at which n2 or n3 becomes the leader. */
    async function nextElection(): Promise<number> {
      const views = () => ['n2', 'n3'].map(id => cluster.node(id).running?.inspector?.view());
      while (!views().some(view => view?.role === 'leader')) await advance(1);
      return now();
    }

    /** Pauses n1, sends the requests, and resolves with their replies and how long after the election the last came. */
    async function sendToPausedLeader(...requests: object[]) {
      cluster.node('n1').pause();
      client.send(...requests);
      const elected = nextElection();
      const replies = await client.readReplies(requests.length);
      const repliedAt = now();
      return { replies, delayMs: repliedAt - (await elected) };
    }

    /** n1 executes the requests and commits them with n3, but n2 hears nothing more of it. */
    async function sendUnanswered(...requests: object[]): Promise<void> {
      simulation().network.cut('n1', 'n2');
      client.send(...requests);
      await advance(30);
    }

    async function count(): Promise<string | null> {
      return (await cluster.request('n3', { op: 'get', key: '/count' })).value;
    }

    /** Collects the requests that n2 forwards from now on. */
    function recordForwards(): { to: string; op: string }[] {
      const forwards: { to: string; op: string }[] = [];
      cluster.node('n2').running?.inspector?.onSend((to, message) => {
        if (message.type === 'forward') forwards.push({ to, op: (message as Forward).request.op });
      });
      return forwards;
    }

    for (const winner of ['n2', 'n3'])
      slow.orLong(winner === 'n2')(
        `goes to ${winner} as soon as that has won, if it is safe to repeat`,
        async () => {
          const { lease } = await client.request({ op: 'grant', ttl: 60 });
          // Only the node with the longer log can win.
          simulation().network.cut('n1', winner === 'n2' ? 'n3' : 'n2');
          await cluster.set('n1', '/longer', '');
          const { replies, delayMs } = await sendToPausedLeader(
            add({ id: 1, session, seq: 1 }),
            { id: 2, op: 'session' },
            { id: 3, op: 'renew', lease },
            add({ session, seq: 2 }),
            add({ session, seq: 3 }),
          );
          expect(replies.filter(({ ok }) => !ok)).to.deep.equal([]);
          expect(delayMs).to.be.below(REPEAT_MS);
          expect({ leader: await cluster.leader(), count: await count() }).to.deep.equal({
            leader: winner,
            count: '3',
          });
        },
      );

    slow.it('waits for only one election if it is the first write of a client', async () => {
      const library = cluster.client(['n2']);
      await library.get('/count');
      cluster.node('n1').pause();
      const elected = nextElection();
      expect(await library.add('/count', 1)).to.include({ value: 1 });
      expect(now() - (await elected)).to.be.below(REPEAT_MS);
    });

    slow.it('is not held up by a window that is full of writes without a session', async () => {
      const filler = await cluster.connect(cluster.address('n2'));
      const large = (id: number) => ({ id, op: 'set', key: `/${id}`, value: 'x'.repeat(WINDOW_BYTES) });
      cluster.node('n1').pause();
      filler.send(large(1), large(2));
      await advance(10);
      const { replies, delayMs } = await sendToPausedLeader(add({ session, seq: 1 }));
      expect(replies.map(codeOrValue)).to.deep.equal([1]);
      expect(delayMs).to.be.below(REPEAT_MS);
      const [unsent, sent] = await filler.readReplies(2);
      expect(unsent, 'the write that never left n2').to.include({ id: 2, ok: true });
      expect(sent?.error).to.include({ code: 'LEADER_LOST', definite: false });
      await filler.close();
    });

    slow.it(
      'is applied once if the old leader has committed it, and only one with a session learns that',
      async () => {
        await sendUnanswered(add({ id: 1, session, seq: 1 }), add({ id: 2 }));
        cluster.node('n1').pause();
        const [repeated, other] = await client.readReplies(2);
        expect(repeated).to.include({ id: 1, value: '1' });
        expect(other?.error).to.include({ code: 'LEADER_LOST', definite: false });
        cluster.node('n1').resume();
        cluster.heal();
        await advance(1_000);
        expect(await count()).to.equal('2');
      },
    );

    slow.it('keeps its place in a pipeline of which the old leader has committed a part', async () => {
      await sendUnanswered(add({ session, seq: 1 }), add({ session, seq: 2 }));
      cluster.node('n1').pause();
      client.send(add({ session, seq: 3 }), add({ session, seq: 4 }));
      await nextElection();
      client.send(add(), add({ session, seq: 5 }));
      expect((await client.readReplies(6)).map(codeOrValue)).to.deep.equal([1, 2, 3, 4, 5, 6]);
    });

    slow.it('keeps its place in a pipeline in which only some writes have a session', async () => {
      await sendUnanswered(add({ session, seq: 1 }), add());
      cluster.node('n1').pause();
      client.send(add(), add({ session, seq: 2 }));
      await nextElection();
      client.send(add());
      const replies = await client.readReplies(5);
      expect(replies.map(codeOrValue)).to.deep.equal([1, 'LEADER_LOST', 'LEADER_LOST', 3, 4]);
    });

    slow.it('gets a definite error from the repeat of a compare-and-set, or of a renewal', async () => {
      const { replies } = await sendToPausedLeader(
        { op: 'set', key: '/k', value: '', if: [{ mod: 99 }], session, seq: 1 },
        { op: 'renew', lease: 99 },
      );
      expect(replies[0]?.error).to.include({ code: 'CONFLICT', definite: true });
      expect(replies[1]?.error).to.include({ code: 'LEASE_NOT_FOUND', definite: true });
    });

    slow.it(
      'is not told to open a new session if its own has dropped the result of the first attempt',
      async () => {
        await sendUnanswered(add({ session, seq: 1 }));
        await cluster.request('n1', add({ session, seq: 2, answered: 1 }));
        cluster.node('n1').pause();
        expect((await client.readReply()).error).to.include({ code: 'LEADER_LOST', definite: false });
        expect(await count()).to.equal('2');
      },
    );

    slow.it('gets an indefinite NO_SPACE from a repeat', async () => {
      await sendUnanswered(add({ session, seq: 1 }), add({ session, seq: 2 }));
      simulation().network.delay('n2', 'n3', 20);
      cluster.node('n1').pause();
      await nextElection();
      await advance(5); // until n3 has stored its no-op. The repeats wait for its commit
      nodes.disk('n3').freeBytes = 0;
      const filling = cluster.set('n3', '/large', 'x'.repeat(100_000));
      expect((await client.readReply()).error).to.include({ code: 'NO_SPACE', definite: false });
      await filling;
    });

    describe('from a user who may write only /count', () => {
      let root: LineClient;
      const allow = (...write: string[]) => root.request({ op: 'set-role', role: 'app', write });

      beforeEach(async () => {
        root = await cluster.connect(cluster.address('n1'));
        await allow('/count');
        await root.request({ op: 'set-user', user: 'root', hash: cheapHash('root'), all: true });
        await root.request({ op: 'set-user', user: 'app', hash: cheapHash('app'), roles: ['app'] });
        await root.request({ op: 'access', on: true });
        await root.request({ op: 'auth', user: 'root', password: 'root' });
        await client.request({ op: 'auth', user: 'app', password: 'app' });
        ({ session } = await client.request({ op: 'session' }));
      });
      afterEach(() => {
        root.reset();
      });

      slow.it('gets an indefinite DENIED from a repeat', async () => {
        const write = { op: 'set', key: '/other', value: '', session, seq: 1 };
        expect((await client.request(write)).error).to.include({ code: 'DENIED', definite: true });
        const { replies } = await sendToPausedLeader(write);
        expect(replies[0]?.error).to.include({ code: 'DENIED', definite: false });
      });

      for (const later of ['with', 'without'])
        slow.it(
          `is not repeated if the old leader refused it, and applied a later write ${later} a session`,
          async () => {
            const refused = { op: 'set', key: '/other', value: '', session, seq: 1 };
            await sendUnanswered(refused, add(later === 'with' ? { session, seq: 2 } : {}));
            await allow('/count', '/other');
            cluster.node('n1').pause();
            const replies = await client.readReplies(2);
            expect(replies.map(codeOrValue)).to.deep.equal([
              'LEADER_LOST',
              later === 'with' ? 1 : 'LEADER_LOST',
            ]);
            expect(await client.request(refused), 'the retry of the client').to.include({ ok: true });
          },
        );
    });

    slow.it('is not repeated if the leader pauses for 0.4 s', async () => {
      const forwards = recordForwards();
      await client.request(add({ session, seq: 1 }));
      cluster.node('n1').pause();
      client.send(add({ session, seq: 2 }));
      await advance(400);
      cluster.node('n1').resume();
      expect(await client.readReply()).to.include({ value: '2' });
      expect(forwards).to.deep.equal([
        { to: 'n1', op: 'add' },
        { to: 'n1', op: 'add' },
      ]);
    });

    slow.it('waits for the reply of a former leader that it has only just heard', async () => {
      const forwards = recordForwards();
      simulation().network.delay('n1', 'n2', 100);
      await advance(200);
      client.send(add({ session, seq: 1 }));
      await advance(10);
      await cluster.elect('n3');
      expect(await client.readReply()).to.include({ value: '1' });
      expect(forwards).to.deep.equal([{ to: 'n1', op: 'add' }]);
    });

    long.it('gets the right reply in each of 20 handovers under load, without a retry', async () => {
      let [sent, isDone] = [0, false];
      const handingOver = (async () => {
        for (let handover = 1; handover <= 20; handover += 1) {
          await advance(15);
          await cluster.elect(`n${(handover % 3) + 1}`);
        }
        isDone = true;
      })();
      while (!isDone) {
        const seqs = Array.from({ length: 40 }, (_, index) => sent + index + 1);
        client.send(...seqs.map(seq => add({ session, seq, ...(sent > 0 && { answered: sent }) })));
        sent += seqs.length;
        expect((await client.readReplies(seqs.length)).map(codeOrValue)).to.deep.equal(seqs);
      }
      await handingOver;
    });
  }),
);
