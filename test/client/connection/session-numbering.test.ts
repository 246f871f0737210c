import { expect } from 'chai';
import { Call } from '../../../client/connection/call.ts';
import { currentPlatform } from '../../../client/connection/platform.ts';
import { Session } from '../../../client/connection/session.ts';
import { long } from '../../shared/long.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { errorOf } from '../scripted-context.ts';

long.describe(
  'the sequence numbers of a session',
  simulated(() => {
    let session: Session;
    let openings: Call[];
    let sent: Call[];
    let rejected: Call[];

    beforeEach(() => {
      [openings, sent, rejected] = [[], [], []];
      const owner = {
        submit: (call: Call) => openings.push(call),
        dispatch: (call: Call) => sent.push(call),
        rejectCall(call: Call) {
          rejected.push(call);
          call.cancel();
        },
        needsOperator: ({ code }: { code: string }) => code === 'NOT_INITIALISED',
      };
      session = new Session(currentPlatform().clock, owner, undefined);
    });

    function write(timeout = 1_000): Call {
      const call = new Call(currentPlatform().clock, { op: 'set', fields: {}, timeout });
      session.enqueue(call);
      return call;
    }

    const settle = (call: Call) => call.succeed({ ok: true, rev: 1 }, '');
    const open = (id: unknown) => openings.shift()?.succeed({ ok: true, rev: 1, session: id, ttl: 60 }, '');

    it('waiting writes share one opening, and one that has ended meanwhile gets no number', () => {
      const [first, second] = [write(), write()];
      settle(first);
      expect([openings.length, session.isIdle]).to.deep.equal([1, false]);
      open(7);
      expect([sent.length, second.sessionStamp, session.isIdle]).to.deep.equal([
        1,
        { session: 7, seq: 1 },
        true,
      ]);
    });

    it('a session is replaced after half of its TTL without a write, unless a write is still pending', async () => {
      const first = write();
      open(7);
      await advance(31_000);
      settle(write());
      settle(first);
      await advance(29_000);
      settle(write());
      expect([sent.length, openings.length]).to.deep.equal([3, 0]);
      await advance(31_000);
      const last = write();
      open(8);
      expect(last.sessionStamp).to.deep.equal({ session: 8, seq: 1 });
    });

    it('replies are acknowledged in batches of eight, counted anew in each session', () => {
      for (const id of [7, 8]) {
        const pending = write();
        open(id);
        settle(pending);
        for (let n = 0; n < 17; n += 1) settle(write());
        const acks = sent
          .splice(0)
          .flatMap(({ sessionStamp }) =>
            sessionStamp?.answered === undefined ? [] : [[sessionStamp.seq, sessionStamp.answered]],
          );
        expect(acks).to.deep.equal([
          [9, 8],
          [17, 16],
        ]);
        write();
        sent.length = 0;
        session.invalidate();
      }
    });

    it('the expiry of an earlier session does not end the current one', () => {
      write();
      open(8);
      session.handleExpired(7);
      expect(write().sessionStamp).to.deep.equal({ session: 8, seq: 2 });
    });

    it('a node that returns no session id gets plain writes, until the client connects again', () => {
      write();
      open(undefined);
      write();
      expect([sent.map(call => call.sessionStamp), openings]).to.deep.equal([[undefined, undefined], []]);
      session.handleDisconnect();
      write();
      expect(openings).to.have.length(1);
    });

    it('at the session limit, the client tries again after 10 s, even if it reconnects earlier', async () => {
      write();
      openings.shift()?.fail(errorOf('LIMIT_REACHED'));
      session.handleDisconnect();
      await advance(9_990);
      write();
      await advance(20);
      write();
      expect([sent.length, openings.length]).to.deep.equal([2, 1]);
    });

    for (const [code, count] of [
      ['NO_LEADER', 1],
      ['DENIED', 2],
      ['NOT_INITIALISED', 2],
    ] as const)
      it(`an opening that fails with ${code} rejects ${count === 1 ? 'only overdue' : 'all'} writes`, async () => {
        const calls = [write(10), write()];
        settle(write(10));
        await advance(20);
        openings.shift()?.fail(errorOf(code));
        expect([rejected.length, rejected[0] === calls[0], openings.length]).to.deep.equal([
          count,
          true,
          2 - count,
        ]);
      });
  }),
);
