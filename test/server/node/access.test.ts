import { Metadata } from '@grpc/grpc-js';
import { expect } from 'chai';
import { fromMessage, METHODS, type Message } from '../../../src/wire/grpc.ts';
import type { Permission } from '../../../src/wire/op-traits.ts';
import { OPS, type OpName } from '../../../src/wire/ops.ts';
import { checkRequest } from '../../../src/wire/request.ts';
import { LineClient, type Reply } from '../../../tools/shared/line-client.ts';
import { TestCertificates } from '../../shared/certificates.ts';
import { eventually } from '../../shared/cluster.ts';
import { GrpcClient } from '../../shared/grpc-client.ts';
import { long, slow } from '../../shared/long.ts';
import { cheapHash } from '../../shared/passwords.ts';
import { simulated } from '../../shared/simulated.ts';
import { ANY_PORT, TestCluster } from '../../shared/test-cluster.ts';
import type { TestNodeOptions } from '../../shared/test-node.ts';
import { sendHttp } from '../api/http/http-client.ts';

const cluster = new TestCluster();
const [leader, follower] = ['n1', 'n2'];
let root: Requester;

/** One role for each permission. */
const ROLES = {
  reader: { read: [''] },
  writer: { write: [''] },
  operator: { cluster: true },
  nightly: { backup: true },
  // Everything but users, roles and backups.
  staff: { write: [''], cluster: true },
  root: { all: true },
};
type User = keyof typeof ROLES | 'guest';

const USER_WITH_PERMISSION: Readonly<Record<Permission, User>> = {
  ...{ none: 'guest', login: 'guest', read: 'reader', write: 'writer', parts: 'writer' },
  ...{ cluster: 'operator', backup: 'nightly', all: 'root' },
};
const USER_WITHOUT_PERMISSION: Readonly<Record<Permission, User | undefined>> = {
  ...{ none: undefined, login: undefined, read: 'operator', write: 'reader', parts: 'reader' },
  ...{ cluster: 'writer', backup: 'staff', all: 'staff' },
};

/** Requests without side effects on the other cases. All other operations use their example from `help`. */
const SAMPLE_FIELDS_BY_OP: { readonly [Name in OpName]?: object } = {
  auth: { user: 'guest', password: 'guest' },
  'set-user': { user: 'other', roles: [] },
  'remove-user': { user: 'no-such-user' },
  'set-role': { role: 'other' },
  'remove-role': { role: 'no-such-role' },
  'transfer-leader': { to: 'n9' },
  get 'add-learner'() {
    return { node: { id: 'n9', address: cluster.address(leader) } };
  },
  'change-membership': { members: ['n9'] },
  'remove-node': { node: 'n9' },
  get init() {
    return { nodes: { n9: cluster.address(leader) } };
  },
};

function requestOf(op: OpName): AnyRequest {
  const request = SAMPLE_FIELDS_BY_OP[op];
  return request === undefined ? JSON.parse(OPS[op].example) : { op, ...request };
}

interface AnyRequest {
  readonly op: OpName;
  readonly [field: string]: unknown;
}

/** The transports to test. Each connection sends one request at a time. */
interface Requester {
  send(request: AnyRequest): Promise<Reply>;
  close(): void;
}

async function overLines(connected: Promise<LineClient>, user?: string, password = user): Promise<Requester> {
  const client = await connected;
  if (user !== undefined) await client.request({ op: 'auth', user, password });
  return {
    send: async request => {
      client.send({ id: request.op, ...request });
      for (;;) {
        const reply = await client.readReply();
        if (reply.id === request.op) return reply; // skips the notifications of a watch or a backup
      }
    },
    close: () => void client.close(),
  };
}

async function overGrpc(address: string, user?: string, password = user): Promise<Requester> {
  const client = new GrpcClient(address);
  const metadata = new Metadata();
  if (user !== undefined)
    metadata.set('authorization', `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`);
  return {
    send: async request => {
      const { op, ...fields } = checkRequest({ ...request }, 8);
      const method = METHODS.find(candidate => candidate.op === op);
      if (method === undefined) throw new Error(`gRPC has no ${op}`);
      const { name, definition, reply: shape } = method;
      if (!definition.responseStream) return (await client.call(name, fields, {}, metadata)).reply;
      const stream = client.stream(name, fields, metadata);
      return new Promise(resolve => {
        stream.on('data', (message: Message) => {
          stream.cancel();
          resolve({ ok: true, ...fromMessage(shape, message) });
        });
        stream.on('error', ({ metadata: trailers }: { metadata: Metadata }) => {
          const code = String(trailers.get('raftline-code')[0] ?? 'cancelled');
          resolve({ ok: false, error: { code, message: '' } });
        });
      });
    },
    close: () => client.close(),
  };
}

/** Maps `get`, `list` and `watch` to HTTP requests. The reply says only whether the request was accepted. */
async function overHttp(address: string, user?: string, password = user): Promise<Requester> {
  const authorization = `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`;
  return {
    send: async ({ op, key = '', prefix = '' }) => {
      const query = op === 'get' ? `key=${key}` : `prefix=${prefix}`;
      const path = `/keys?${query}${op === 'watch' ? '&wait=0&timeout=1' : ''}`;
      const { status = 500, text } = await sendHttp(
        address,
        path,
        user === undefined ? {} : { headers: { authorization } },
      );
      if (status < 300 || status === 404) return { ok: true };
      return { ok: false, error: { code: text.split(':')[0] ?? '', message: text } };
    },
    close: () => {},
  };
}

const OVER_HTTP: readonly OpName[] = ['get', 'list', 'watch'];

function connect(id: string): Promise<LineClient> {
  return LineClient.connect(cluster.address(id));
}

/** Gives the current suite two nodes with access control, and a user for each role. */
function useCluster(optionsOf: (id: string) => TestNodeOptions): void {
  before(async () => {
    await cluster.bootstrapPinned(2, optionsOf);
    const setUp = await overLines(connect(leader));
    const expectOk = async (request: AnyRequest) =>
      expect((await setUp.send(request)).ok, JSON.stringify(request)).to.equal(true);
    for (const [role, permissions] of Object.entries(ROLES))
      await expectOk({ op: 'set-role', role, ...permissions });
    for (const user of [...Object.keys(ROLES), 'guest', 'leaver']) {
      const role = user === 'leaver' ? 'root' : user;
      const fields = { user, hash: cheapHash(user), roles: user === 'guest' ? [] : [role] };
      await expectOk({ op: 'set-user', ...fields });
    }
    await expectOk({ op: 'access', on: true });
    setUp.close();
    root = await overLines(connect(leader), 'root');
  });
  after(async () => {
    root.close();
    await cluster.close();
  });
}

/** Declares the tests that send every operation over one transport. */
function describeTransport(
  transport: string,
  open: (user?: string, password?: string) => Promise<Requester>,
): void {
  const ops = (Object.keys(OPS) as OpName[]).filter(
    op =>
      op !== 'quit' &&
      (transport !== 'gRPC' || METHODS.some(method => method.op === op)) &&
      (transport !== 'HTTP' || OVER_HTTP.includes(op)),
  );
  const protectedOps = ops.filter(op => OPS[op].right !== 'none');

  /** Sends every operation, and returns the replies that are not as expected. */
  const findMismatches = async (
    opNames: readonly OpName[],
    expected: string,
    requesterOf: (op: OpName) => Promise<Requester> | Requester,
  ): Promise<string[]> => {
    const check = async (op: OpName): Promise<string[]> => {
      const { error } = await (await requesterOf(op)).send(requestOf(op));
      const isDenial = error?.code === 'UNAUTHENTICATED' || error?.code === 'DENIED';
      const outcome = isDenial ? error.code : 'allowed';
      return outcome === expected ? [] : [`${op}: ${outcome} ${JSON.stringify(error)}`];
    };
    if (transport === 'gRPC') return (await Promise.all(opNames.map(check))).flat();
    const found: string[] = [];
    for (const op of opNames) found.push(...(await check(op)));
    return found;
  };

  describe(transport, () => {
    const requesters = new Map<string, Promise<Requester>>();
    const requesterAs = (user: string): Promise<Requester> => {
      return requesters.getOrInsertComputed(user, () => open(user));
    };
    after(async () => {
      for (const requester of requesters.values()) (await requester).close();
    });

    long.it('an unauthenticated client is served only requests that need no login', async () => {
      const anonymous = await open();
      expect(await findMismatches(protectedOps, 'UNAUTHENTICATED', () => anonymous)).to.deep.equal([]);
      const free = ops.filter(op => !protectedOps.includes(op));
      expect(await findMismatches(free, 'allowed', () => anonymous)).to.deep.equal([]);
      anonymous.close();
    });

    long.it('a wrong password gives the same error for known and unknown users', async () => {
      for (const user of ['root', 'no-such-user']) {
        const wrongPassword = await open(user, 'wrong');
        expect(
          await findMismatches(protectedOps.slice(0, 1), 'UNAUTHENTICATED', () => wrongPassword),
        ).to.deep.equal([]);
        wrongPassword.close();
      }
    });

    long.unless(transport !== 'the leader')(
      'each user can execute exactly the requests that their permissions allow',
      async () => {
        expect(
          await findMismatches(ops, 'allowed', op => requesterAs(USER_WITH_PERMISSION[OPS[op].right])),
        ).to.deep.equal([]);
        const rejected = ops.filter(op => USER_WITHOUT_PERMISSION[OPS[op].right] !== undefined);
        expect(
          await findMismatches(rejected, 'DENIED', op =>
            requesterAs(USER_WITHOUT_PERMISSION[OPS[op].right] ?? ''),
          ),
        ).to.deep.equal([]);
      },
    );

    long.it('a removed user can do nothing more on an open connection', async () => {
      const removedUser = await open('leaver');
      expect((await removedUser.send({ op: transport === 'HTTP' ? 'list' : 'users' })).ok).to.equal(true);
      await root.send({ op: 'remove-user', user: 'leaver' });
      // A node authorises these operations from its local state, which may not include the removal yet.
      const ownOps = protectedOps.filter(op => OPS[op].kind === 'node' || op === 'init' || op === 'snapshot');
      const others = protectedOps.filter(op => !ownOps.includes(op));
      expect(await findMismatches(others, 'UNAUTHENTICATED', () => removedUser)).to.deep.equal([]);
      await eventually('the node has applied the removal', async () => {
        return (await findMismatches(ownOps, 'UNAUTHENTICATED', () => removedUser)).length === 0;
      });
      removedUser.close();
      const recreatedUser = { user: 'leaver', hash: cheapHash('leaver'), roles: ['root'] };
      await root.send({ op: 'set-user', ...recreatedUser });
    });
  });
}

describe(
  'access control',
  simulated(() => {
    useCluster(() => ({ http: ANY_PORT }));

    it('requests pipelined after a login wait for the login to complete', async () => {
      const client = await LineClient.connect(cluster.address(follower));
      const login = { op: 'auth', user: 'reader', password: 'reader' };
      client.send(login, { op: 'get', key: '/a' }, { ...login, password: 'wrong' }, { op: 'whoami' });
      const [right, read, wrongPassword, whoami] = await client.readReplies(4);
      expect([right?.ok, read?.ok, wrongPassword?.error?.code, whoami?.user]).to.deep.equal([
        ...[true, true, 'UNAUTHENTICATED'],
        // A login that fails changes nothing.
        'reader',
      ]);
      client.send({ id: 1, op: 'auth', user: 'root', password: 'root' }, { id: 2, op: 'users' });
      expect((await client.readReplies(2)).map(({ id, ok }) => [id, ok])).to.deep.equal([
        [1, true],
        [2, true],
      ]);
      await client.close();
    });

    long.it(
      'a follower accepts a new user’s login as soon as it has acknowledged the user’s creation',
      async () => {
        const client = await connect(follower);
        const login = (user: string) => ({ op: 'auth', user, password: user });
        for (const user of ['first', 'second', 'third']) {
          client.send(login('root'), { op: 'set-user', user, hash: cheapHash(user) }, login(user));
          const replies = await client.readReplies(3);
          expect(
            replies.map(({ ok }) => ok),
            JSON.stringify(replies),
          ).to.deep.equal([true, true, true]);
        }
        await client.close();
      },
    );

    it('status warns that anyone can impersonate a node while no --secret-file is set', async () => {
      const { notice } = await root.send({ op: 'status' });
      expect(notice).to.match(/can impersonate a node.*--secret-file/);
    });

    it('only users who may read everything see the state hash in status', async () => {
      const hashFor = async (user: string) => {
        const requester = await overLines(connect(follower), user);
        const { ok, hash } = await requester.send({ op: 'status' });
        requester.close();
        return [ok, typeof hash];
      };
      expect(await hashFor('reader')).to.deep.equal([true, 'string']);
      expect(await hashFor('operator')).to.deep.equal([true, 'undefined']);
      expect(await hashFor('guest')).to.deep.equal([true, 'undefined']);
    });

    long.it(
      'a user without permission to set passwords cannot make the node compute password hashes',
      async () => {
        const adminClient = await LineClient.connect(cluster.address(follower));
        await adminClient.request({ op: 'auth', user: 'staff', password: 'staff' });
        const attempts = Array.from({ length: 100 }, (_, id) => ({
          id,
          op: 'set-user',
          user: 'x',
          password: 'x',
        }));
        adminClient.send(...attempts);
        const admin = await overLines(connect(follower), 'root');
        expect(await admin.send({ op: 'set-user', user: 'other', password: 'other' })).to.include({
          ok: true,
        });
        const codes = (await adminClient.readReplies(attempts.length)).map(({ error }) => error?.code);
        expect(new Set(codes)).to.deep.equal(new Set(['DENIED']));
        admin.close();
        await adminClient.close();
      },
    );

    it('a watch ends with DENIED when its user loses permission, before any later event is sent', async () => {
      const watcher = await LineClient.connect(cluster.address(follower));
      await watcher.request({ op: 'auth', user: 'reader', password: 'reader' });
      await watcher.request({ op: 'watch', prefix: '/watched/' });
      await root.send({ op: 'set', key: '/watched/a', value: 'may be seen' });
      expect((await watcher.readReply()).events?.[0].value).to.equal('may be seen');
      const admin = await LineClient.connect(cluster.address(leader));
      await admin.request({ op: 'auth', user: 'root', password: 'root' });
      admin.send(
        { op: 'set-role', role: 'reader', read: ['/watched/a'] },
        { op: 'set', key: '/watched/b', value: 'is a secret' },
      );
      expect((await admin.readReplies(2)).map(({ ok }) => ok)).to.deep.equal([true, true]);
      await admin.close();
      const { watch, closed } = await watcher.readReply();
      expect([watch, closed?.code, closed?.right, closed?.prefix]).to.deep.equal([
        1,
        'DENIED',
        'read',
        '/watched/',
      ]);
      await root.send({ op: 'set-role', role: 'reader', read: [''] });
      await watcher.close();
    });

    describeTransport('the leader', (...login) => overLines(connect(leader), ...login));
    describeTransport('a follower', (...login) => overLines(connect(follower), ...login));
    describeTransport('HTTP', (...login) => overHttp(cluster.httpAddress(follower), ...login));
  }),
);

slow.describe('access control with TLS and gRPC', () => {
  let certificates: TestCertificates;
  before(async () => {
    certificates = await TestCertificates.make();
  });
  after(() => certificates.remove());

  /** Starts a node whose only user is admin, and returns its reply to a `get` with each named certificate. */
  async function requestWithCertificate(names: string[], clientAuth: boolean): Promise<Reply[]> {
    const ownCluster = new TestCluster();
    try {
      const security = certificates.security('n3', { clientAuth, isOptional: true });
      await ownCluster.start('n3', { security });
      await ownCluster.request('n3', { op: 'init', nodes: { n3: ownCluster.address('n3') } });
      await ownCluster.leader('n3');
      const expectOk = async (request: AnyRequest) =>
        eventually(
          JSON.stringify(request),
          async () => (await ownCluster.request('n3', request)).ok === true,
        );
      await expectOk({ op: 'set-user', user: 'admin', hash: cheapHash('admin'), all: true });
      await expectOk({ op: 'access', on: true });
      const replies: Reply[] = [];
      for (const name of names) {
        const client = await certificates.connect(ownCluster.address('n3'), name);
        replies.push(await client.request({ op: 'get', key: '/a' }));
        client.close();
      }
      return replies;
    } finally {
      await ownCluster.close();
    }
  }

  long.it(
    'a certificate for an unknown user is rejected, and the error suggests the command to create the user',
    async () => {
      const [admin, app] = await requestWithCertificate(['admin', 'app'], true);
      expect(admin?.ok).to.equal(true);
      expect(app?.error?.message).to.match(/names the user app, .* raftline user set app$/);
    },
  );

  it('without --tls-client-auth, the error for a client that has only a certificate names that flag', async () => {
    const [admin] = await requestWithCertificate(['admin'], false);
    expect(admin?.error?.code).to.equal('UNAUTHENTICATED');
    expect(admin?.error?.message).to.match(/names the user admin, but .* --tls-client-auth/);
  });

  long.describe('on nodes that accept both TLS and plaintext', () => {
    useCluster(id => ({ transport: 'grpc', security: certificates.security(id, { isOptional: true }) }));
    describeTransport('TLS', (...login) =>
      overLines(certificates.connect(cluster.address(follower)), ...login),
    );
    describeTransport('gRPC', (...login) => overGrpc(cluster.address(follower), ...login));
  });
});
