import { expect } from 'chai';
import { currentPlatform } from '../../../client/connection/platform.ts';
import type { LineServer } from '../../../server/api/lines/server.ts';
import { generateTokenKey } from '../../../server/net/signed-tokens.ts';
import { ClientRequests, type ServedNode } from '../../../server/node/client-requests.ts';
import { EarlyRequests } from '../../../server/node/early-requests.ts';
import type { Identity, Responder } from '../../../server/ports/requests.ts';
import { OWNER_LOGIN } from '../../../server/state/access.ts';
import { MAX_FEATURE_LEVEL } from '../../../server/state/command-levels.ts';
import { Store } from '../../../server/state/store.ts';
import { nodeDnsName } from '../../../src/files/certificate-names.ts';
import type { Platform } from '../../../src/ports/platform.ts';
import { type Failure, failure, rejectRequest } from '../../../src/wire/errors.ts';
import { LIMITS } from '../../../src/wire/limits.ts';
import type { Request } from '../../../src/wire/ops.ts';
import type { Reply } from '../../../tools/shared/line-client.ts';
import { long } from '../../shared/long.ts';
import { cheapHash } from '../../shared/passwords.ts';
import { type ResponderFields, responderOf } from '../../shared/responders.ts';
import { advance, now, simulated } from '../../shared/simulated.ts';
import { set, write } from '../state/stores.ts';

const PASSWORD = 'pass:word';
const HASH = cheapHash(PASSWORD);
const ADDRESS = '10.0.0.7';
const GET = { op: 'get', key: '/a' };
const NO_LEADER = failure('NO_LEADER', 'no leader');

const setUser = (user: string, fields: object = {}) => ({
  op: 'set-user',
  user,
  hash: HASH,
  by: OWNER_LOGIN,
  ...fields,
});
const basic = (credentials: string) => `Basic ${Buffer.from(credentials).toString('base64')}`;

/** The users are root, and ann, who may write below /ann/ and send one request per second. */
function storeWithUsers(isOn = true): Store {
  return write(
    new Store(),
    { op: 'upgrade', level: MAX_FEATURE_LEVEL, version: 'test' },
    set('/a'),
    { op: 'set-role', role: 'app', write: ['/ann/'], limits: { rate: 1 } },
    setUser('root', { all: true }),
    setUser('ann', { roles: ['app'] }),
    { op: 'access', on: isOn },
  );
}

/** A node whose replica only records what reaches it. */
class ScriptedNode {
  readonly id = 'n1';
  readonly stage = 8;
  isLoading = false;
  heap = { used: 0, limit: 100_000_000 };
  readonly earlyRequests = new EarlyRequests(currentPlatform().clock, 2_000);
  readonly requests: ClientRequests;
  readonly routed: { request: Request; responder: Responder }[] = [];
  readonly failedLogins: string[] = [];
  store: Store | undefined;
  /** The commands that the node applies when it catches up. */
  backlog: object[] = [];
  catchUps = 0;
  catchUpFailure: Failure | undefined;
  isBehind = false;
  isRemoved = false;
  mayJoinSoon = false;
  isBootstrapping = false;
  isShuttingDown = false;
  status: object = {
    rev: 0,
    node: 'n1',
    stage: 8,
    role: 'follower',
    cluster: 'c',
    leader: null,
    hash: 'h',
    notices: [],
  };

  constructor(store?: Store, platform: Platform = currentPlatform()) {
    this.store = store;
    const server = () => ({ clients: [], now }) as unknown as LineServer;
    const options = { platform, clock: platform.clock, server };
    this.requests = new ClientRequests(this as unknown as ServedNode, this.earlyRequests, options);
  }

  get replica(): object | undefined {
    const { store } = this;
    if (store === undefined) return undefined;
    return {
      store,
      report: { healthMetrics: { heap: this.heap } },
      core: { state: { term: 7 }, membership: { isRemoved: this.isRemoved } },
      onFailedLogin: (user: string, address: string) => this.failedLogins.push(`${user}@${address}`),
      requests: {
        route: (request: Request, responder: Responder) => {
          this.routed.push({ request, responder });
          responder.reply({ ok: true, rev: store.rev });
        },
        whenLoaded: (_responder: Responder, proceed: () => void) =>
          this.isLoading ? advance(200).then(proceed) : proceed(),
        authorize: (_request: Request, _responder: Responder, proceed: () => void) => proceed(),
        knownReplyBytes: () => undefined,
        isBehind: () => this.isBehind,
        waitForClientRevision: (_request: Request, _responder: Responder, proceed: () => void) =>
          advance(300).then(proceed),
        catchUpWithLeader: async () => {
          this.catchUps += 1;
          write(store, ...this.backlog.splice(0));
          return this.catchUpFailure;
        },
      },
    };
  }

  async initialise({ force }: { force?: boolean }): Promise<object> {
    return force ? { ok: true } : rejectRequest('ALREADY_INITIALISED', 'it has a cluster');
  }

  as(user: string): { login: number } {
    return { login: this.store?.access.user(user)?.login ?? 0 };
  }

  /** Resolves with the reply, its error code or `ok`, and how long it took. */
  send(request: object, identity: Identity = {}, fields: ResponderFields = {}): Promise<Reply> {
    const sentAt = now();
    return new Promise(resolve => {
      const reply: Responder['reply'] = outcome =>
        resolve({
          ...outcome,
          code: outcome.ok ? 'ok' : outcome.error.code,
          ms: Math.round((now() - sentAt) / 10) * 10,
        } as Reply);
      const responder = responderOf({
        deadline: sentAt + 5_000,
        identity: { address: ADDRESS, ...identity },
        reply,
        ...fields,
      });
      this.requests.execute(request as Request, responder);
    });
  }
}

long.describe(
  'the entry point for client requests',
  simulated(() => {
    it('a node without a cluster says why it serves no keys, and has no term, revision or users', async () => {
      const node = new ScriptedNode();
      const { requests } = node;
      expect((await node.send(GET)).error?.message).to.match(/^n1 waits for a cluster: send init/);
      node.status = { notices: [{ message: 'n2 is down' }] };
      for (const request of [
        GET,
        { op: 'auth', user: 'a', password: 'b' },
        { op: 'set-user', user: 'a', password: 'b' },
      ])
        expect((await node.send(request)).error?.message).to.equal(
          'n1 belongs to no cluster, try another node: n2 is down',
        );
      expect(requests).to.include({ stage: 8, term: 0, isAccessControlOn: false });
      expect([requests.estimateReply(GET as Request), requests.store.rev]).to.deep.equal([0, 0]);
      expect(await requests.catchUp()).to.include({ code: 'NOT_INITIALISED' });
      node.isShuttingDown = true;
      expect((await node.send(GET)).code).to.equal('SHUTTING_DOWN');
    });

    it('while a node is about to join, only requests about the node itself and init do not wait', async () => {
      const node = Object.assign(new ScriptedNode(), { mayJoinSoon: true });
      const requests = [GET, { op: 'auth', user: 'a', password: 'b' }, { op: 'ping' }, { op: 'init' }];
      const replies = await Promise.all(requests.map(request => node.send(request)));
      expect(replies.map(({ ms }) => ms)).to.deep.equal([2_000, 2_000, 0, 0]);
      const caughtUp = node.requests.catchUp();
      await advance(500);
      node.store = storeWithUsers();
      node.earlyRequests.release();
      expect([await caughtUp, node.catchUps]).to.deep.equal([undefined, 1]);
    });

    it('while a node bootstraps alone, even status waits, unless a node asks for it', async () => {
      const node = Object.assign(new ScriptedNode(), { mayJoinSoon: true, isBootstrapping: true });
      expect((await node.send({ op: 'status' })).ms).to.equal(2_000);
      expect((await node.send({ op: 'status' }, { node: 'n1' })).ms).to.equal(0);
    });

    it('a removed node tells adapters that it serves no clients', async () => {
      const { requests } = Object.assign(new ScriptedNode(storeWithUsers()), { isRemoved: true });
      expect(await requests.catchUp()).to.include({ code: 'NOT_LEADER', removed: true });
    });

    it('a request waits until the node has the revision that its client has seen', async () => {
      const node = Object.assign(new ScriptedNode(storeWithUsers(false)), { isBehind: true });
      expect(await node.send(GET)).to.include({ code: 'ok', ms: 300 });
    });

    it('a hash request waits while a snapshot loads, and a status request does not', async () => {
      const node = Object.assign(new ScriptedNode(storeWithUsers(false)), { isLoading: true });
      expect(await node.send({ op: 'hash' })).to.include({ code: 'ok', ms: 200 });
      expect(await node.send({ op: 'status' })).to.include({ code: 'ok', ms: 0 });
    });

    it('whoami waits for a snapshot only if its loading has dropped the roles', async () => {
      const store = storeWithUsers(false);
      const node = Object.assign(new ScriptedNode(store), { isLoading: true });
      expect(await node.send({ op: 'whoami' })).to.include({ code: 'ok', ms: 0 });
      store.access = store.access.withoutRoles();
      expect(await node.send({ op: 'whoami' })).to.include({ code: 'ok', ms: 200 });
    });

    it('a request without a login is rejected at once, and other requests are passed on with their login', async () => {
      const node = new ScriptedNode(storeWithUsers());
      expect((await node.send(GET)).error?.message).to.not.include('certificate of this client');
      expect([node.routed.length, node.catchUps]).to.deep.equal([0, 0]);
      // The local state may be too old to deny the request.
      expect((await node.send(GET, node.as('ann'))).code).to.equal('ok');
      expect(node.routed[0]?.responder).to.include({ ...node.as('ann'), certificateName: undefined });
      await node.send(GET, {}, { identity: undefined, login: OWNER_LOGIN, certificateName: 'n1' });
      expect(node.routed[1]?.responder).to.include({ login: OWNER_LOGIN, certificateName: 'n1' });
    });

    it('init and requests about the node are authorised by the node itself', async () => {
      const node = new ScriptedNode(storeWithUsers());
      const init = { op: 'init', force: true };
      for (const request of [init, { op: 'clients' }, { op: 'hash' }]) {
        expect((await node.send(request, { ...node.as('ann'), user: 'ann' })).code).to.equal('DENIED');
        expect((await node.send(request, node.as('root'))).code).to.equal('ok');
      }
      expect((await node.send({ op: 'init' }, node.as('root'))).code).to.equal('ALREADY_INITIALISED');
      expect(await node.send({ op: 'ping' })).to.include({ code: 'ok', rev: node.store?.rev });
      expect(await node.send({ op: 'whoami' }, node.as('ann'))).to.include({
        user: 'ann',
        rev: node.store?.rev,
      });
      expect(node.routed).to.deep.equal([]);
    });

    it('whoami fails only if the heap has no room for the permissions of the user', async () => {
      const prefixes = Array(LIMITS.conditions).fill('/'.repeat(LIMITS.key));
      const roles = ['a', 'b', 'c', 'd', 'e'];
      const changes = roles.map(role => ({
        op: 'set-role',
        role,
        read: prefixes,
        write: prefixes,
        by: OWNER_LOGIN,
      }));
      const node = new ScriptedNode(write(storeWithUsers(), ...changes, setUser('bob', { roles })));
      expect(await node.send({ op: 'whoami' }, node.as('bob'))).to.include({ ok: true });
      node.heap.used = node.heap.limit - 2_000_000;
      expect((await node.send({ op: 'whoami' }, node.as('bob'))).error?.code).to.equal('TOO_LARGE');
      expect(await node.send({ op: 'whoami' }, node.as('root'))).to.include({ ok: true });
    });

    it('whoami counts the escapes of its reply', async () => {
      const read = Array(LIMITS.conditions).fill('\u0001'.repeat(LIMITS.key));
      const role = { op: 'set-role', role: 'a', read, by: OWNER_LOGIN };
      const node = new ScriptedNode(write(storeWithUsers(), role, setUser('bob', { roles: ['a', 'a'] })));
      node.heap.used = node.heap.limit - 2_000_000;
      expect((await node.send({ op: 'whoami' }, node.as('bob'))).error?.code).to.equal('TOO_LARGE');
    });

    it('hello hides the node and its cluster only from anonymous clients under access control', async () => {
      const [on, off] = [new ScriptedNode(storeWithUsers()), new ScriptedNode(storeWithUsers(false))];
      const hello = { op: 'hello' };
      const redacted = await on.send(hello);
      expect(redacted)
        .to.include({ role: 'follower' })
        .and.not.have.any.keys('version', 'node', 'cluster', 'leader');
      for (const reply of [
        on.send(hello, on.as('ann')),
        on.send(hello, {}, { identity: undefined }),
        off.send(hello),
      ])
        expect(await reply).to.include({ node: 'n1', cluster: 'c' });
    });

    it('status has the state hash only for users who may read everything', async () => {
      const node = new ScriptedNode(storeWithUsers());
      expect(await node.send({ op: 'status' }, node.as('root'))).to.include({ node: 'n1', hash: 'h' });
      expect(await node.send({ op: 'status' }, node.as('ann'))).to.include({ node: 'n1', hash: undefined });
    });

    it('a new password is passed on only as its hash, and a failure to hash it is reported', async () => {
      const node = new ScriptedNode(storeWithUsers(false));
      await node.send({ op: 'set-user', user: 'bob', password: 'secret' });
      await node.send({ op: 'set-user', user: 'bob', all: true });
      expect(node.routed[0]?.request).to.have.keys('op', 'user', 'hash');
      expect(node.routed[1]?.request).to.have.keys('op', 'user', 'all');
      const { clock, network, random, processName } = currentPlatform();
      const scrypt = async () => rejectRequest('BUSY', 'out of memory');
      const failing = new ScriptedNode(storeWithUsers(false), {
        clock,
        network,
        random,
        processName,
        scrypt,
      });
      expect((await failing.send({ op: 'set-user', user: 'bob', password: 'secret' })).code).to.equal('BUSY');
    });

    describe('client certificates', () => {
      it('a node catches up once before it rejects a certificate, since its user may be new', async () => {
        const node = Object.assign(new ScriptedNode(storeWithUsers()), { backlog: [setUser('bob')] });
        for (const user of ['bob', 'bob']) expect((await node.send(GET, { user })).code).to.equal('ok');
        expect((await node.send({ op: 'ping' }, { user: 'eve' })).code).to.equal('ok');
        expect(node.catchUps).to.equal(1);
        expect((await node.send(GET, { user: 'eve' })).error?.message).to.match(
          /user eve, .* raftline user set eve$/,
        );
        expect(node).to.deep.include({ catchUps: 2, failedLogins: [`eve@${ADDRESS}`] });
      });

      it('a new user can enable access control with a certificate through a lagging node', async () => {
        const node = Object.assign(new ScriptedNode(storeWithUsers(false)), { backlog: [setUser('bob')] });
        await node.send({ op: 'access', on: true }, { user: 'bob' });
        expect(node.routed[0]?.responder.login)
          .to.be.a('number')
          .and.equal(node.store?.access.user('bob')?.id);
      });

      it('the error for an ignored certificate names --tls-client-auth', async () => {
        const { error } = await new ScriptedNode(storeWithUsers()).send(GET, { ignoredUser: 'root' });
        expect(error?.message).to.match(/names the user root, but .* --tls-client-auth/);
      });

      it('the audit log gets the name of a certificate that is no user’s', async () => {
        const authorOf = async (identity: Identity) => {
          const node = new ScriptedNode(storeWithUsers(false));
          await node.send(GET, identity);
          return node.routed[0]?.responder.certificateName;
        };
        expect(await authorOf({ node: 'n2' })).to.equal(nodeDnsName('n2'));
        expect(await authorOf({ user: 'x'.repeat(LIMITS.name + 5) })).to.equal('x'.repeat(LIMITS.name));
        expect(await authorOf({ user: 'ann' })).to.equal(undefined);
      });
    });

    describe('the rate limit', () => {
      it('a request above the limit is rejected after a delay, unless it is exempt', async () => {
        const node = new ScriptedNode(storeWithUsers());
        const ann = node.as('ann');
        expect((await node.send(GET, ann)).code).to.equal('ok');
        const { error, ms } = await node.send(GET, ann);
        expect([error?.resource, ms, node.routed.length]).to.deep.equal(['rate', 100, 1]);
        expect((await node.send(GET, ann, { waiveRateLimit: () => true })).code).to.equal('ok');
        expect((await node.send(GET, {}, { identity: undefined, ...ann })).code).to.equal('ok');
      });

      it('an adapter can waive the limit before a request is counted, or when it is exceeded', async () => {
        const node = new ScriptedNode(storeWithUsers());
        const send = async (waivedIf?: boolean) =>
          (
            await node.send(GET, node.as('ann'), {
              waiveRateLimit: (isExceeded: boolean) => isExceeded === waivedIf,
            })
          ).ok;
        expect([await send(false), await send(), await send(true), await send()]).to.deep.equal([
          true,
          true,
          true,
          false,
        ]);
      });
    });

    describe('logins', () => {
      const auth = (user: string, password = PASSWORD) => ({ op: 'auth', user, password });

      it('a login binds the connection to its user, and a failed one is recorded without an unknown name', async () => {
        const node = new ScriptedNode(storeWithUsers());
        const logins: number[] = [];
        const connection = { logIn: (login: number) => logins.push(login) };
        expect(await node.send(auth('ann'), {}, connection)).to.include({
          ok: true,
          user: 'ann',
          rev: node.store?.rev,
        });
        expect(node.catchUps).to.equal(0);
        for (const user of ['ann', 'mistyped'])
          expect((await node.send(auth(user, 'wrong'), {}, connection)).code).to.equal('UNAUTHENTICATED');
        expect(logins).to.deep.equal([node.as('ann').login]);
        expect(node.failedLogins).to.deep.equal([`ann@${ADDRESS}`, `@${ADDRESS}`]);
      });

      it('a node rejects a password only after it has caught up with the leader', async () => {
        const node = new ScriptedNode(storeWithUsers());
        node.backlog = [setUser('ann', { hash: cheapHash('new') })];
        expect((await node.send(auth('ann', 'new'))).code).to.equal('ok');
        node.catchUpFailure = NO_LEADER;
        expect((await node.send(auth('ann', 'newer'))).code).to.equal('NO_LEADER');
        expect(node.failedLogins).to.deep.equal([]);
      });

      it('a node that stops rejects its queued logins with BUSY', async () => {
        const node = new ScriptedNode(storeWithUsers());
        const replies = [node.send(auth('ann')), node.send(auth('root'))];
        node.requests.stop();
        expect((await Promise.all(replies)).map(({ code }) => code)).to.deep.equal(['ok', 'BUSY']);
        expect(node.catchUps).to.equal(0);
      });

      it('wrong credentials in a header are rejected and recorded only under access control', async () => {
        const [on, off] = [new ScriptedNode(storeWithUsers()), new ScriptedNode(storeWithUsers(false))];
        expect(await on.requests.authenticate(basic(`ann:${PASSWORD}`), ADDRESS)).to.deep.equal(on.as('ann'));
        for (const header of [basic('ann:wrong'), 'Bearer forged']) {
          expect(await on.requests.authenticate(header, ADDRESS)).to.include({ code: 'UNAUTHENTICATED' });
          expect(await off.requests.authenticate(header, ADDRESS)).to.deep.equal({});
        }
        expect([on.failedLogins, off.failedLogins]).to.deep.equal([[`ann@${ADDRESS}`], []]);
      });

      it('wrong passwords delay a new login of their user, but not a token or a header that was just accepted', async () => {
        const node = new ScriptedNode(
          write(storeWithUsers(), { op: 'token-key', key: generateTokenKey(), at: 0 }),
        );
        const header = basic(`ann:${PASSWORD}`);
        const token = await node.requests.tokens.issue(node.as('ann').login);
        const isDelayed = async (authorization: string, isRepeat?: boolean) => {
          const startedAt = now();
          await node.requests.authenticate(authorization, ADDRESS, isRepeat);
          return now() > startedAt;
        };
        await isDelayed(header);
        for (let count = 0; count < 12; count += 1) await isDelayed(basic(`ann:wrong ${count}`));
        expect([await isDelayed(`Bearer ${token}`), await isDelayed(header, true)]).to.deep.equal([
          false,
          false,
        ]);
        expect(await isDelayed(header)).to.equal(true);
      });

      it('a name that only begins with the longest valid name is not that user’s', async () => {
        const name = 'x'.repeat(LIMITS.name);
        const node = new ScriptedNode(write(storeWithUsers(), setUser(name, { hash: cheapHash('p') })));
        expect(await node.requests.authenticate(basic(`${name}:p`), ADDRESS)).to.deep.equal(node.as(name));
        expect(await node.requests.authenticate(basic(`${name}x:p`), ADDRESS)).to.include({
          code: 'UNAUTHENTICATED',
        });
      });

      it('a token stands for its user', async () => {
        const store = write(storeWithUsers(), { op: 'token-key', key: generateTokenKey(), at: 0 });
        const node = new ScriptedNode(store);
        const { requests } = node;
        const token = String(await requests.tokens.issue(node.as('ann').login));
        expect(await requests.authenticate(`Bearer ${token}`, ADDRESS)).to.deep.equal(node.as('ann'));
        expect(requests.tokens.extend(token)).to.equal(true);
        const credentials = [token, { user: 'ann' }, 'forged', { user: 'eve' }];
        expect(credentials.map(credential => requests.recognizes(credential))).to.deep.equal([
          true,
          true,
          false,
          false,
        ]);
      });
    });

    it('adapters can ask a member for its state and the size of a reply', () => {
      const store = write(storeWithUsers(false), set('/a', 'x'.repeat(5_000)));
      const { requests } = new ScriptedNode(store);
      expect(requests.estimateReply(GET as Request)).to.be.at.least(5_000);
      expect(requests).to.include({ term: 7, store, notMemberFailure: undefined });
    });
  }),
);
