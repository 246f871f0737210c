import { expect } from 'chai';
import { Call, type CallRequest } from '../../../client/connection/call.ts';
import { Exchange, type ExchangeOptions } from '../../../client/connection/exchange.ts';
import {
  InFlightCalls,
  type Link,
  type LinkOwner,
  type LinkStream,
  type Reply,
} from '../../../client/connection/link.ts';
import { ConnectionMonitor } from '../../../client/connection/monitor.ts';
import { currentPlatform } from '../../../client/connection/platform.ts';
import type { ClientError } from '../../../client/errors.ts';
import { formatAddress, parseAddress } from '../../../src/wire/address.ts';
import { type ErrorCode, failure } from '../../../src/wire/errors.ts';
import { long } from '../../shared/long.ts';
import type { ReceivedRequest } from '../../shared/scripted-server.ts';
import { advance, now, simulated } from '../../shared/simulated.ts';
import { collectProcessWarnings } from '../../shared/warnings.ts';
import { flush, outcomeOf } from '../outcome.ts';

long.describe(
  'the exchange of a client',
  simulated(() => {
    /** A connection without a socket. The test opens it, and answers its requests. */
    class ScriptedLink implements Link {
      readonly name: string;
      readonly inFlight = new InFlightCalls();
      readonly streams = new Map<number, LinkStream>();
      readonly dialledAt = now();
      readonly connectTimeoutMs = 1_000;
      readonly owner: LinkOwner;
      readonly sent: ReceivedRequest[] = [];
      isOpen = false;
      wasOpen = false;
      writeCapacity = 1_000_000;
      lastReceivedAt = 0;
      closeReason: string | undefined;

      constructor(name: string, owner: LinkOwner) {
        this.name = name;
        this.owner = owner;
      }

      /** The requests that have not been answered. */
      get ops(): string[] {
        return this.sent.map(({ op }) => op);
      }

      write(text: string): void {
        for (const line of text.trimEnd().split('\n')) this.sent.push(JSON.parse(line));
      }

      destroy(reason: string): void {
        if (this.closeReason !== undefined) return;
        this.closeReason = reason;
        this.isOpen = false;
        currentPlatform().clock.soon(() => this.owner.onClose(this, { summary: reason }));
      }

      async open(): Promise<this> {
        this.isOpen = true;
        this.wasOpen = true;
        this.owner.onOpen(this);
        await advance(1);
        return this;
      }

      async answer(op: string, fields: object = {}): Promise<void> {
        expect(this.ops, `the requests at ${this.name}`).to.include(op);
        const { id } = this.sent.splice(this.ops.indexOf(op), 1)[0] as ReceivedRequest;
        const reply = { ok: true, rev: 1, ...fields } as Reply;
        this.lastReceivedAt = now();
        const call = this.inFlight.takeForReply(id, reply.ok);
        if (call !== undefined) this.owner.onReply(this, call, reply, '');
        await advance(1);
      }

      refuse(op: string, code: ErrorCode, details?: Record<string, unknown>): Promise<void> {
        return this.answer(op, { ok: false, error: failure(code, `${code} it is`, details) });
      }

      drop(): Promise<void> {
        this.destroy('broke');
        return advance(1);
      }
    }

    const [A, B, C] = ['127.0.0.1:1', '127.0.0.1:2', '127.0.0.1:3'] as const;
    const STATUS = {
      cluster: 'c',
      origin: 'first',
      stage: 8,
      level: 10,
      leader: { id: 'n1' },
      members: [A, B, C].map(address => ({ address })),
    };
    const LONELY = { ...STATUS, members: [] };
    const REPLACED = { ...STATUS, origin: 'second' };
    const warnings = collectProcessWarnings(/two clusters/);
    let exchange: Exchange;
    let links: ScriptedLink[];
    let events: string[];
    const last = () => links.at(-1) as ScriptedLink;

    function start(addresses: string[], options: Partial<ExchangeOptions> = {}): void {
      const { clock, network, processName, scrypt } = currentPlatform();
      const monitor = new ConnectionMonitor(clock);
      [links, events] = [[], []];
      monitor.on('connected', ({ address }) => events.push(address));
      monitor.on('disconnected', ({ address, reason }) => events.push(`${address} ${reason}`));
      exchange = new Exchange(
        addresses.map(address => parseAddress(address)),
        {
          platform: { clock, network, processName, scrypt, random: () => 0.5 },
          dial: (address, owner) => {
            links.push(new ScriptedLink(formatAddress(address), owner));
            return last();
          },
          failFast: false,
          session: undefined,
          monitor,
          ...options,
        },
      );
    }

    afterEach(() => exchange.close());

    function submit(op: string, request: Partial<CallRequest> = {}, signal?: AbortSignal) {
      return outcomeOf(
        new Promise((resolve, reject) =>
          exchange.submit(
            new Call(
              currentPlatform().clock,
              { op, fields: {}, timeout: 10_000, ...request },
              resolve,
              reject,
            ),
            signal,
          ),
        ),
      );
    }

    async function send(...args: Parameters<typeof submit>) {
      const outcome = submit(...args);
      await advance(1);
      return outcome;
    }

    async function greet(status: object = STATUS): Promise<ScriptedLink> {
      const link = await last().open();
      await link.answer('status', status);
      return link;
    }

    /** Starts an exchange that has used its first address. With a session, it has also written. */
    async function connected(
      addresses: string[],
      options: Partial<ExchangeOptions> = {},
      status: object = STATUS,
    ) {
      start(addresses, options);
      await send(options.session ? 'set' : 'get');
      const link = await greet(status);
      if (options.session) await link.answer('session', { session: 1, ttl: 60 });
      await link.answer(options.session ? 'set' : 'get');
      return link;
    }

    async function openStream(link: ScriptedLink): Promise<ClientError[]> {
      const errors: ClientError[] = [];
      exchange.open('watch', {}, 10_000, {
        onOpen: () => {},
        onPush: () => {},
        onEnd: error => errors.push(error),
      });
      await advance(1);
      await link.answer('watch', { watch: 1 });
      return errors;
    }

    it('a write that is repeated after a new login waits until the node has named its cluster', async () => {
      await (await connected([A])).drop();
      const write = await send('set');
      const link = await last().open();
      await link.refuse('status', 'UNAUTHENTICATED');
      await link.answer('set', { ok: false, error: { ...failure('UNAUTHENTICATED', 'no'), retry: true } });
      await advance(100);
      expect(link.ops).to.deep.equal(['status']);
      await link.answer('status', REPLACED);
      expect({ write: write.state, ops: link.ops }).to.deep.equal({ write: 'rejected', ops: [] });
    });

    it('a write that times out does not make the client leave a node that has answered a later request', async () => {
      const link = await connected([A, B]);
      const write = await send('set', { timeout: 1_000 });
      await send('get');
      await link.answer('get');
      await advance(1_500);
      expect({ write: write.state, events }).to.deep.equal({ write: 'rejected', events: [A] });
    });

    it('reads are sent as soon as 64 are queued, and writes at the end of the iteration', async () => {
      const link = await connected([A]);
      for (let n = 0; n < 64; n += 1) submit('set');
      expect(link.sent).to.have.length(0);
      await advance(1);
      for (let n = 0; n < 65; n += 1) submit('get');
      expect(link.sent).to.have.length(128);
    });

    it('requests wait for write capacity, and are sent when the connection drains', async () => {
      const link = await connected([A]);
      link.writeCapacity = 0;
      const overdue = await send('set', { timeout: 100 });
      await send('get');
      await send('ping');
      await advance(125);
      expect(overdue.error).to.include({ code: 'TIMEOUT', definite: true });
      expect(overdue.error?.message).to.include('is not reading requests');
      link.writeCapacity = 1;
      link.owner.onDrain(link);
      expect(link.ops).to.deep.equal(['get']);
    });

    it('an address has 1 s to accept a connection before the next is dialled, and twice as long in the next round', async () => {
      start([A]);
      const read = await send('get', { timeout: 5_700 });
      await advance(5_800);
      const secondsDialled = links.map(({ dialledAt }) =>
        Math.floor((dialledAt - (links[0]?.dialledAt ?? 0)) / 1_000),
      );
      expect(secondsDialled, 'a round of a single address has three attempts').to.deep.equal([0, 1, 2, 3, 5]);
      expect(read.error?.message).to.equal(`no node is reachable: ${A} did not respond within 2000 ms`);
    });

    it('of two connections that are opening, the first to send its status is used, and the other is closed', async () => {
      for (const winner of [0, 1]) {
        start([A, B, C]);
        const read = await send('get');
        await advance(1_500);
        const link = await (links[winner] as ScriptedLink).open();
        await link.answer('status', STATUS);
        await link.answer('get');
        expect(read.state).to.equal('resolved');
        expect(events).to.deep.equal([link.name]);
        expect(links.filter(({ closeReason }) => closeReason === undefined)).to.deep.equal([link]);
        await link.drop();
        expect(exchange.address).to.equal(link.name);
      }
    });

    it('only the first and the latest of the slow connections to one address stay open', async () => {
      start([A]);
      await send('get', { timeout: 10_000 });
      await advance(6_000);
      const open = links.flatMap(({ closeReason }, index) => (closeReason === undefined ? [index] : []));
      expect(open, 'the last one is the current connection').to.deep.equal([0, 3, 4]);
    });

    it('a slow connection is closed after 10 s more', async () => {
      start([A]);
      await send('get', { timeout: 500 });
      await advance(10_900);
      expect(last().closeReason).to.equal(undefined);
      await advance(200);
      expect(last().closeReason).to.equal('was left');
    });

    it('a slow node whose probe has timed out behind a login is asked again, and one that is stopping is left', async () => {
      start([A, B, C]);
      await send('set');
      const loggingIn = await last().open();
      await advance(1_100);
      const stopping = await last().open();
      await advance(1_100);
      await loggingIn.refuse('status', 'TIMEOUT');
      await stopping.refuse('status', 'SHUTTING_DOWN');
      await advance(25);
      expect(stopping.closeReason).to.equal('was left');
      await loggingIn.answer('status', STATUS);
      expect(loggingIn.ops).to.deep.equal(['set']);
    });

    it('a request that was sent just before its deadline does not cost the new connection', async () => {
      start([A, B]);
      const read = await send('get', { timeout: 1_000 });
      await advance(900);
      const link = await last().open();
      await advance(500);
      expect(read.error).to.include({ code: 'TIMEOUT' });
      expect(exchange.address).to.equal(link.name);
    });

    it('a node is left for being slow only once it has served for the given time', async () => {
      await connected([A, B]);
      exchange.switchNode('is slow', 1_000);
      expect(exchange.address).to.equal(A);
      await advance(1_000);
      exchange.switchNode('is slow', 1_000);
      expect(exchange.address).to.equal(B);
    });

    it('the next address is dialled at once, and the next round after a backoff', async () => {
      start([A, B]);
      await send('get');
      await last().drop();
      expect([exchange.address, links.length, events]).to.deep.equal([B, 2, []]);
      await last().drop();
      await advance(20);
      expect([links.length, events]).to.deep.equal([2, [`${B} broke`]]);
      await advance(30);
      expect(links).to.have.length(3);
    });

    it('with failFast, a failed round rejects the waiting requests, and the next request starts a whole round at once', async () => {
      start([A, B], { failFast: true, session: {} });
      for (const round of [1, 2]) {
        const calls = [await send('get'), await send('set')];
        await last().drop();
        expect([calls[0]?.state, links.length]).to.deep.equal(['pending', 2 * round]);
        await last().drop();
        expect(calls.map(({ error }) => error?.code)).to.deep.equal(['NODE_UNREACHABLE', 'NODE_UNREACHABLE']);
      }
    });

    it('a lost connection counts against its address only if a request was pending', async () => {
      await (await connected([A, B])).drop();
      expect(exchange.address).to.equal(A);
      await send('get');
      await (await last().open()).drop();
      expect(last().name).to.equal(B);
    });

    it('no address is dialled while its host name is being resolved', async () => {
      let resolve = (_: string[]): void => {};
      start(['db:1'], {
        find: () =>
          new Promise(done => {
            resolve = done;
          }),
      });
      await send('get');
      await advance(105);
      expect(links).to.deep.equal([]);
      resolve(['127.0.0.1']);
      await flush();
      expect(last().name).to.equal(A);
    });

    it('a silent node gets 2 s, or half of a short timeout, or at least 250 ms', async () => {
      for (const [timeout, silenceMs] of [
        [10_000, 2_000],
        [1_001, 501],
        [400, 250],
      ] as const) {
        const link = await connected([A]);
        await send('get', { timeout });
        await advance(silenceMs - 10);
        expect(links).to.have.length(1);
        await advance(40);
        expect([events.at(-1), links.length, link.isOpen]).to.deep.equal([
          `${A} did not respond within ${silenceMs} ms`,
          2,
          true,
        ]);
        await exchange.close();
      }
    });

    it('a single address that falls silent is redialled quickly at first, and then ever more slowly', async () => {
      await connected([A]);
      await send('get', { timeout: 60_000 });
      const openAllFor = async (durationMs: number) => {
        const count = links.length;
        for (const until = now() + durationMs; now() < until; await advance(10))
          if (!last().wasOpen) await last().open();
        return links.length - count;
      };
      await advance(1_900);
      expect(await openAllFor(2_000)).to.equal(3);
      await openAllFor(20_000);
      expect(await openAllFor(20_000)).to.be.within(2, 3);
    });

    it('replies to other requests show that a node is alive, so an overdue request causes no failover', async () => {
      const link = await connected([A, B]);
      const calls = [await send('get', { timeout: 1_000 }), await send('set', { timeout: 1_000 })];
      for (let n = 0; n < 3; n += 1) {
        await advance(400);
        await send('ping');
        await link.answer('ping');
      }
      expect(calls.map(({ state }) => state)).to.deep.equal(['pending', 'pending']);
      await advance(80);
      expect(calls.map(({ error }) => [error?.code, error?.definite])).to.deep.equal([
        ['TIMEOUT', true],
        ['TIMEOUT', false],
      ]);
      expect([link.isOpen, link.inFlight.isIdle, events]).to.deep.equal([true, true, [A]]);
    });

    it('an overdue write on a silent connection counts as a failure of its address', async () => {
      const link = await connected([A, B], { failFast: true });
      await send('set', { timeout: 1_000 });
      await advance(1_300);
      expect([events.at(-1), link.closeReason]).to.deep.equal([
        `${A} did not respond within 1000 ms`,
        'was left',
      ]);
      const read = await send('get');
      await last().drop();
      expect(read.error?.message).to.equal(
        `no node is reachable: ${A} did not respond within 1000 ms, ${B} broke`,
      );
    });

    it('the first reply to a resent request wins, and the other connection stops waiting for it', async () => {
      for (const winner of [0, 1]) {
        const old = await connected([A, B]);
        const read = await send('get');
        await advance(2_050);
        const current = await greet();
        await links[winner]?.answer('get', { from: winner });
        await advance(25);
        expect(read.value).to.include({ from: winner });
        expect([old.closeReason, current.isOpen, current.inFlight.isIdle]).to.deep.equal([
          'was left',
          true,
          true,
        ]);
      }
    });

    it('a silent connection is closed at once if only a watch or an internal request waited on it', async () => {
      for (const [op, isInternal] of [
        ['watch', false],
        ['hello', true],
      ] as const) {
        const link = await connected([A, B]);
        await send(op, { isInternal });
        await advance(2_050);
        expect(link.closeReason).to.equal('was left');
        await exchange.close();
      }
    });

    it('a write that was resent has an unknown outcome if it is aborted or the client closes, and a read has not', async () => {
      await connected([A, B], { session: {} });
      const controller = new AbortController();
      const calls = [
        await send('set', {}, controller.signal),
        await send('get', {}, controller.signal),
        await send('set'),
      ];
      await advance(2_050);
      controller.abort();
      await exchange.close();
      expect(calls.map(({ error }) => [error?.definite, error?.address])).to.deep.equal([
        [false, A],
        [true, undefined],
        [false, A],
      ]);
    });

    it('a connection that was idle for 5 s is probed before a write that cannot be retried, but not before a read', async () => {
      const link = await connected([A]);
      await advance(4_900);
      await send('set');
      await link.answer('set');
      await advance(5_100);
      await send('get');
      expect(link.ops).to.deep.equal(['get']);
      const write = await send('transfer-leader', { timeout: 100 });
      await advance(125);
      expect([link.ops, write.error?.message]).to.deep.equal([
        ['get', 'status'],
        `${A} does not respond: nothing was sent within 100 ms; try again`,
      ]);
    });

    it('the first redirect is followed at once, and later ones after a backoff', async () => {
      const first = await connected([A, B, C]);
      await send('get');
      await first.refuse('get', 'NOT_LEADER', { leader: { address: C } });
      expect([last().name, first.closeReason, events.at(-1)]).to.deep.equal([
        C,
        'was left',
        `${A} answered NOT_LEADER`,
      ]);
      const link = await greet();
      await link.refuse('get', 'NOT_LEADER', { leader: { address: C } });
      await advance(40);
      expect([link.isOpen, link.ops]).to.deep.equal([true, []]);
      await advance(35);
      expect(link.ops).to.deep.equal(['get']);
    });

    it('without a leader hint, the client reconnects even to its only address', async () => {
      const link = await connected([A]);
      await send('get');
      await link.refuse('get', 'TIMEOUT', { leader: null });
      expect([link.closeReason, links.length]).to.deep.equal(['was left', 1]);
      await advance(50);
      expect(links).to.have.length(2);
    });

    it('an error or a loss on an abandoned connection does not disturb the current one', async () => {
      const old = await connected([A, B, C]);
      const controller = new AbortController();
      await send('get');
      await send('ping', {}, controller.signal);
      exchange.switchNode('is slow');
      exchange.switchNode('has no connection to leave');
      await send('hello');
      const current = await greet();
      await old.refuse('get', 'NO_LEADER');
      controller.abort();
      expect(old.closeReason).to.equal('was left');
      await advance(50);
      expect([current.ops, events]).to.deep.equal([
        ['hello', 'get'],
        [A, `${A} is slow`, B],
      ]);
      await current.answer('hello');
      await current.answer('get');
      exchange.switchNode('is slow too');
      expect(current.closeReason).to.equal('was left');
    });

    it('a rate-limited request waits as long as the node says, or fails at once if that is past its deadline', async () => {
      const link = await connected([A]);
      const read = await send('get', { timeout: 1_000 });
      const limited = { resource: 'rate', retry: true, wait: 600 };
      await link.refuse('get', 'LIMIT_REACHED', limited);
      await advance(590);
      expect(link.ops).to.deep.equal([]);
      await advance(35);
      await link.refuse('get', 'LIMIT_REACHED', limited);
      expect([read.error?.code, links.length]).to.deep.equal(['LIMIT_REACHED', 1]);
    });

    it('an exhausted quota ends an internal request at once, but the request of a caller is retried', async () => {
      const link = await connected([A]);
      const calls = [
        await send('get'),
        await send('hello', { isInternal: true }),
        await send('ping', { isInternal: true }),
      ];
      await link.refuse('get', 'BUSY', { limit: 1 });
      await link.refuse('hello', 'BUSY', { limit: 1 });
      await link.refuse('ping', 'BUSY');
      expect(calls.map(({ state }) => state)).to.deep.equal(['pending', 'rejected', 'pending']);
      await exchange.close();
      expect(calls[0]?.error?.code).to.equal('SHUTTING_DOWN');
    });

    it('a rejection is indefinite only for a write with an earlier attempt of unknown outcome', async () => {
      const link = await connected([A], { session: {} });
      const calls = [await send('set'), await send('add'), await send('get')];
      await link.refuse('set', 'TIMEOUT');
      await link.refuse('add', 'BUSY');
      await link.refuse('get', 'TIMEOUT');
      await advance(50);
      for (const op of ['set', 'add', 'get']) await link.refuse(op, 'DENIED');
      expect(calls.map(({ error }) => error?.definite)).to.deep.equal([false, true, true]);
    });

    it('an expired session is replaced at once, but not if the caller has chosen it', async () => {
      const link = await connected([A], { session: {} });
      const own = await send('add', { fields: { session: 9, seq: 1 } });
      await link.refuse('add', 'SESSION_EXPIRED');
      await send('set');
      await link.refuse('set', 'SESSION_EXPIRED');
      await link.answer('session', { session: 2, ttl: 60 });
      expect(link.sent[0]).to.include({ op: 'set', session: 2, seq: 1 });
      expect(own.error?.code).to.equal('SESSION_EXPIRED');
    });

    it('a write that waits for a session fails with the reason for the wait', async () => {
      start([A], { session: {} });
      await send('set');
      const unreachable = await send('add', { timeout: 100 });
      await advance(125);
      expect(unreachable.error?.code).to.equal('NODE_UNREACHABLE');
      const link = await greet();
      const silent = await send('add', { timeout: 100 });
      await advance(340);
      expect(silent.state).to.equal('pending');
      await advance(40);
      expect(silent.error).to.include({ code: 'TIMEOUT', definite: true });
      await link.refuse('session', 'NO_SPACE');
      const refused = await send('add', { timeout: 100 });
      await advance(380);
      expect(refused.error).to.include({ code: 'NO_SPACE', op: 'add' });
    });

    it('a request that cannot be sent again fails with its last rejection', async () => {
      const link = await connected([A]);
      const read = await send('get', { timeout: 200 });
      await link.refuse('get', 'NO_QUORUM');
      await advance(230);
      expect(read.error?.code).to.equal('NO_QUORUM');
    });

    for (const [state, answer, code] of [
      ['is uninitialised', { role: 'uninitialised' }, 'NOT_INITIALISED'],
      ['does not know its origin', { cluster: 'c', stage: 8 }, 'NO_LEADER'],
      ['is too busy to report its status', { ok: false, error: { retry: true } }, 'NO_LEADER'],
    ] as const)
      it(`a node that ${state} gets no request that depends on the known cluster`, async () => {
        await (await connected([A])).drop();
        const write = await send('set', { timeout: 20 });
        await send('get');
        await greet(answer);
        expect([write.error?.code, events]).to.deep.equal([code, [A, `${A} broke`]]);
        expect((await last().open()).ops).to.deep.equal(['status', 'get']);
      });

    it('a node that denies its status is used all the same', async () => {
      await (await connected([A])).drop();
      await send('set');
      expect((await greet({ ok: false, error: { retry: false } })).ops).to.deep.equal(['set']);
      expect(events.at(-1)).to.equal(A);
    });

    it('in a replaced cluster, reads and grants go on, and whatever refers to the old cluster fails', async () => {
      const old = await connected([A], { session: {} });
      const { clusterReplaced } = exchange;
      const sent = [await send('set'), await send('transfer-leader'), await send('grant'), await send('get')];
      exchange.switchNode('is slow');
      const unsent = [await send('add'), await send('watch'), await send('remove-node')];
      const link = await greet(REPLACED);
      expect([...sent, ...unsent].map(({ error }) => error && [error.code, error.definite])).to.deep.equal([
        ['CLUSTER_MISMATCH', false],
        ['CLUSTER_MISMATCH', false],
        undefined,
        undefined,
        ['CLUSTER_MISMATCH', true],
        ['CLUSTER_MISMATCH', true],
        undefined,
      ]);
      expect([old.closeReason, clusterReplaced.aborted]).to.deep.equal([
        'belongs to a cluster that was replaced',
        true,
      ]);
      await link.answer('session', { session: 5, ttl: 60 });
      expect(link.ops).to.have.members(['remove-node', 'get', 'grant']);
      expect(link.sent.at(-1)).to.include({ session: 5, seq: 1 });
    });

    it('a write that waits for a new session fails if the cluster has been replaced', async () => {
      await (await connected([A], { session: {} })).drop();
      await advance(31_000);
      const calls = [await send('set'), await send('grant')];
      await greet(REPLACED);
      expect(calls.map(({ error }) => error?.code)).to.deep.equal(['CLUSTER_MISMATCH', undefined]);
    });

    it('while other addresses are surveyed, read replies are held back and nothing else is sent', async () => {
      start([A, B, C]);
      const read = await send('get');
      const link = await greet(LONELY);
      await link.answer('get');
      await send('ping');
      await links[1]?.open();
      await links[1]?.answer('status', STATUS);
      expect([read.state, link.ops, links[1]?.closeReason]).to.deep.equal(['pending', [], 'was surveyed']);
      await last().drop();
      expect([read.state, link.ops]).to.deep.equal(['resolved', ['ping']]);
    });

    it('a survey waits for 500 ms, or half of the shortest timeout', async () => {
      for (const [timeout, surveyMs] of [
        [10_000, 500],
        [400, 200],
      ] as const) {
        start([A, B]);
        await send('set', { timeout });
        const link = await greet(LONELY);
        await advance(surveyMs - 5);
        expect(link.ops).to.deep.equal([]);
        await advance(25); // each of its 20 ticks may be 1 ms late
        expect([link.ops, last().closeReason]).to.deep.equal([['set'], 'was surveyed']);
        await exchange.close();
      }
    });

    it('a survey ends with its connection or its client, and the reads that it held back are sent again', async () => {
      start([A, B]);
      await send('get');
      const link = await greet(LONELY);
      await link.answer('get');
      await link.drop();
      expect(links[1]?.closeReason).to.equal('was surveyed');
      expect((await greet(LONELY)).ops).to.deep.equal(['get']);
      await exchange.close();
      expect([links.length, last().closeReason]).to.deep.equal([4, 'was surveyed']);
    });

    it('a watch is not sent before the node has passed the check, whose probe has the timeout of the waiting requests', async () => {
      start([A, B]);
      await send('watch', { timeout: 800 });
      const link = await last().open();
      expect(link.sent.map(({ op, timeout }) => [op, timeout])).to.deep.equal([['status', 800]]);
    });

    it('two working clusters fail all pending requests, and are checked again after 250 ms', async () => {
      start([A, B]);
      const calls = [await send('get')];
      const link = await greet(LONELY);
      calls.push(await send('set'));
      await greet(REPLACED);
      for (const { error } of calls)
        expect(error?.failure).to.deep.include({
          code: 'CLUSTER_MISMATCH',
          definite: true,
          addresses: [A, B],
        });
      await send('get');
      await advance(230);
      expect([link.closeReason, links.length, events]).to.deep.equal([
        'belongs to a second cluster',
        2,
        [`${A} belongs to a second cluster`],
      ]);
      await advance(50);
      expect(links).to.have.length(3);
    });

    it('a client returns to its cluster whenever it reaches another one, and warns once', async () => {
      warnings.length = 0;
      await connected([A, B]);
      await send('get');
      for (let round = 0; round < 2; round += 1) {
        exchange.switchNode('is slow');
        await send('ping');
        await greet(REPLACED);
        await greet(STATUS);
        expect((await greet()).name).to.equal(A);
      }
      expect([warnings.length, exchange.clusterReplaced.aborted]).to.deep.equal([1, false]);
    });

    it('a stream ends with a definite error when its connection is abandoned or lost', async () => {
      for (const end of [() => exchange.switchNode('broke'), () => last().drop()]) {
        const link = await connected([A]);
        await send('get');
        const errors = await openStream(link);
        await end();
        expect(errors[0]).to.include({ message: `${A} broke`, definite: true });
        expect(link.ops).to.deep.equal(['get']);
        await exchange.close();
      }
    });

    it('a node that closes a stream is left only if it is shutting down', async () => {
      for (const [code, nextAddress] of [
        ['SLOW_CONSUMER', A],
        ['SHUTTING_DOWN', B],
      ] as const) {
        const link = await connected([A, B]);
        const errors = await openStream(link);
        for (const [watch, stream] of link.streams)
          stream.handlePush({ watch, closed: { code, message: code } }, 0, A);
        expect({ code: errors[0]?.code, nextAddress: exchange.address }).to.deep.equal({ code, nextAddress });
        await exchange.close();
      }
    });

    it('a node with streams is left once it says that it is behind', async () => {
      const link = await connected([A, B]);
      const errors = await openStream(link);
      await advance(1_005);
      await link.answer('ping', {});
      await advance(2_000);
      expect({ errors, links: links.length }).to.deep.equal({ errors: [], links: 1 });
      await link.answer('ping', { behind: true });
      await advance(1);
      await (await last().open()).answer('hello', { leader: {} });
      expect({ error: errors[0]?.message, address: exchange.address }).to.deep.equal({
        error: `${A} is behind its cluster`,
        address: B,
      });
    });

    it('an idle or closed exchange leaves no timer running', async () => {
      const { clock, network, processName, scrypt, random } = currentPlatform();
      let ticks = 0;
      const every = (milliseconds: number, callback: () => void) =>
        clock.every(milliseconds, () => {
          ticks += 1;
          callback();
        });
      const counting = new Proxy(clock, {
        get: (target, name) => (name === 'every' ? every : Reflect.get(target, name).bind(target)),
      });
      const link = await connected([A], {
        platform: { clock: counting, network, processName, scrypt, random },
      });
      await advance(200);
      expect(ticks).to.equal(1);
      await openStream(link);
      await send('get');
      await exchange.close();
      await advance(3_000);
      expect([ticks, link.ops]).to.deep.equal([1, ['get']]);
    });

    it('close() resolves only when every connection has closed', async () => {
      await connected([A, B]);
      await send('get');
      exchange.switchNode('is slow');
      await send('ping');
      const link = last();
      link.closeReason = 'takes its time';
      const closed = outcomeOf(exchange.close());
      await advance(100);
      expect(closed.state).to.equal('pending');
      link.owner.onClose(link, { summary: '' });
      await flush();
      expect([closed.state, events]).to.deep.equal(['resolved', [A, `${A} is slow`]]);
    });
  }),
);
