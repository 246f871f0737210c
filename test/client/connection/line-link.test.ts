import type { Socket } from 'node:net';
import { expect } from 'chai';
import { Call } from '../../../client/connection/call.ts';
import { LineLink } from '../../../client/connection/line-link.ts';
import { LinkStream, type Reply } from '../../../client/connection/link.ts';
import { currentPlatform } from '../../../client/connection/platform.ts';
import { type CloseReason, describeCloseReason } from '../../../client/errors.ts';
import { parseAddress } from '../../../src/wire/address.ts';
import { long } from '../../shared/long.ts';
import { rejection, type ScriptedServer, startScriptedServer } from '../../shared/scripted-server.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { closeAfterEach } from '../closing.ts';

long.describe(
  'a connection with the line protocol',
  simulated(() => {
    const closeLater = closeAfterEach();
    const UNAUTHENTICATED = rejection('UNAUTHENTICATED', true, false);
    let node: ScriptedServer;
    let link: LineLink;
    let replies: Reply[];
    let reasons: string[];
    let password: string;
    let passwordReads: number;

    async function dial(hasLogin = false): Promise<void> {
      node = closeLater(await startScriptedServer(() => {}));
      const closeReasons: string[] = [];
      [replies, reasons, password, passwordReads] = [[], closeReasons, 'old', 0];
      const owner = {
        onOpen: () => {},
        onDrain: () => {},
        onReply: (_link: unknown, _call: unknown, reply: Reply) => replies.push(reply),
        onClose: (_link: unknown, reason: CloseReason) => closeReasons.push(describeCloseReason(reason)),
      };
      const login = {
        user: 'ann',
        password: () => {
          passwordReads += 1;
          return password;
        },
      };
      link = new LineLink(currentPlatform(), parseAddress(node.address), owner, hasLogin ? login : undefined);
      expect([link.isOpen, link.wasOpen]).to.deep.equal([false, false]);
      await advance(20);
    }

    const nodeSocket = () => [...node.sockets][0] as Socket;
    const errors = () => replies.splice(0).map(({ error }) => error as { code: string; retry: boolean });
    const passwords = () => node.received.map(request => request.password);

    function expectReplies(...ids: number[]): void {
      for (const id of ids)
        link.inFlight.set(id, new Call(currentPlatform().clock, { op: 'get', fields: {}, timeout: 1 }));
    }

    async function receive(...messages: (object | string)[]): Promise<void> {
      nodeSocket().write(
        messages
          .map(message => (typeof message === 'string' ? message : `${JSON.stringify(message)}\n`))
          .join(''),
      );
      await advance(20);
    }

    it('a reply may arrive in pieces that split a character, and blank lines and replies to unknown ids are ignored', async () => {
      await dial();
      expectReplies(1, 2);
      for (const byte of Buffer.from('{"id":1,"ok":true,"v":"é"}\n\n \n{"id":9}\n{"id":null,"ok":true}\n')) {
        nodeSocket().write(Buffer.of(byte));
        await advance(2);
      }
      await receive('{"id":2,"ok":true}');
      expect([link.isOpen, replies]).to.deep.equal([true, [{ id: 1, ok: true, v: 'é' }]]);
      nodeSocket().end();
      await advance(20);
      expect([link.isOpen, link.wasOpen, replies.length, reasons]).to.deep.equal([
        false,
        true,
        2,
        ['closed the connection'],
      ]);
    });

    for (const [text, reason] of [
      ['{"id":1,"o', 'closed the connection in the middle of a reply'],
      ['SSH-2.0', 'does not speak this protocol'],
      ['{oops\n{"id":1,"ok":true}\n', 'does not speak this protocol'],
      ['null\n', 'does not speak this protocol'],
      ['7\n', 'does not speak this protocol'],
      ['\0\0\x06\x04\0\0\0\0\0', 'speaks gRPC'],
      ['{"id":1}\n', 'sent a reply without "ok"'],
      [
        '{"id":null,"ok":false,"error":{"code":"BAD_JSON","message":"why"}}\n',
        'could not parse a request: why',
      ],
    ] as const)
      it(`a server that sends ${JSON.stringify(text)} is reported with "${reason}"`, async () => {
        await dial();
        expectReplies(1);
        nodeSocket().end(text);
        await advance(20);
        expect([reasons.length, replies]).to.deep.equal([1, []]);
        expect(reasons[0]).to.include(reason);
      });

    it('a node with too many connections may still reply, and its reason outlasts the reset that follows', async () => {
      await dial();
      expectReplies(1);
      await receive({ id: null, ...rejection('BUSY', true, true) }, { id: 1, ok: true });
      nodeSocket().resetAndDestroy();
      await advance(20);
      link.destroy('was left');
      expect([replies.length, reasons]).to.deep.equal([1, ['closed the connection: BUSY it is']]);
    });

    for (const code of ['TLS_REQUIRED', 'UNAUTHENTICATED'])
      it(`${code} for the whole connection is the reply to every pending request`, async () => {
        await dial();
        expectReplies(1, 2);
        await receive({ id: null, ...rejection(code, true, false) });
        expect([errors().map(error => error.code), link.inFlight.size, link.isOpen]).to.deep.equal([
          [code, code],
          0,
          false,
        ]);
      });

    it('a login that fails temporarily is repeated while the connection lasts, and explains UNAUTHENTICATED meanwhile', async () => {
      await dial(true);
      expectReplies(1, 2, 3);
      const busy = { id: 'login', ...rejection('BUSY', true, true) };
      await receive(busy, { id: 1, ...UNAUTHENTICATED }, { id: 2, ...rejection('DENIED', true, false) });
      await advance(200);
      await receive({ id: 3, ...UNAUTHENTICATED }, busy);
      expect(errors().map(({ code, retry }) => [code, retry])).to.deep.equal([
        ['BUSY', true],
        ['DENIED', false],
        ['UNAUTHENTICATED', true],
      ]);
      link.destroy('was left');
      await advance(500);
      expect([passwords(), passwordReads]).to.deep.equal([['old', 'old'], 2]);
    });

    it('UNAUTHENTICATED causes one new login at once if the password has changed, and only earlier requests are retried', async () => {
      await dial(true);
      expectReplies(1, 2, 3, 4);
      await receive({ id: 'login', ...UNAUTHENTICATED }, { id: 1, ...UNAUTHENTICATED });
      password = 'new';
      await receive({ id: 2, ...UNAUTHENTICATED });
      password = 'newer';
      expectReplies(5, 6);
      await receive({ id: 5, ...UNAUTHENTICATED });
      password = 'new';
      await receive({ id: 'login', ok: true }, { id: 3, ...UNAUTHENTICATED });
      expect({ retries: errors().map(({ retry }) => retry), passwords: passwords() }).to.deep.equal({
        retries: [false, true, true, true],
        passwords: ['old', 'new'],
      });
    });

    it('a node that accepts each login and refuses each request gets one more login, and then a pause', async () => {
      await dial(true);
      for (const id of [1, 2]) {
        await receive({ id: 'login', ok: true });
        expectReplies(id);
        await receive({ id, ...UNAUTHENTICATED });
      }
      expect({ retries: errors().map(({ retry }) => retry), passwords: passwords() }).to.deep.equal({
        retries: [true, false],
        passwords: ['old', 'old'],
      });
    });

    it('a refused password is repeated with a short timeout, and its refusal stands if the node cannot check it', async () => {
      await dial(true);
      await receive({ id: 'login', ...UNAUTHENTICATED });
      await advance(1_000);
      expectReplies(1, 2);
      await receive({ id: 1, ...UNAUTHENTICATED });
      await receive({ id: 'login', ...rejection('NO_LEADER', true, true) }, { id: 2, ...UNAUTHENTICATED });
      await advance(500);
      expect(errors().at(-1)).to.include({ code: 'UNAUTHENTICATED', retry: false });
      expect(node.received.map(({ timeout }) => timeout)).to.deep.equal([60_000, 1_000]);
    });

    it('a stream that the node closes is forgotten, and an unknown reason counts as definite and retryable', async () => {
      await dial();
      const ends: unknown[] = [];
      const listener = {
        onOpen: () => {},
        onPush: () => ends.push('push'),
        onEnd: (error: { failure: object }) => ends.push(error.failure),
      };
      const streams = [1, 2, 3].map(() => new LinkStream('watch', listener, () => ends.push('finished')));
      for (const [index, stream] of streams.entries()) link.streams.set(index, stream);
      streams[2]?.close();
      streams[2]?.close();
      await receive(
        { watch: 0, closed: { code: 'NEW', message: 'm' } },
        { watch: 1, closed: { code: 'UNAUTHENTICATED' } },
        { watch: 2 },
      );
      expect([link.streams.size, ...ends]).to.deep.equal([
        1,
        'finished',
        'finished',
        { code: 'NEW', message: 'm', definite: true, retry: true },
        'finished',
        { code: 'UNAUTHENTICATED', message: 'the node gave no reason', definite: true, retry: false },
      ]);
    });

    it('a line may exceed 8 MiB only while a stream is open', async () => {
      await dial();
      link.streams.set(1, undefined as never);
      await receive('x'.repeat(2 ** 23 + 1));
      await advance(1_000);
      expect(link.isOpen).to.equal(true);
      link.streams.clear();
      await receive('x');
      expect(reasons).to.deep.equal(['sent a line of more than 8388608 bytes']);
    });
  }),
);
