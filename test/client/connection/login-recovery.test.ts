import { expect } from 'chai';
import { type Client, type ClientError, type ClientOptions, connect } from '../../../client/client.ts';
import { contextOfClient } from '../../../client/config/target.ts';
import { eventually } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import {
  failureOf,
  rejection,
  reply,
  type ScriptedServer,
  startScriptedServer,
} from '../../shared/scripted-server.ts';
import { advance, now, simulated } from '../../shared/simulated.ts';
import { ANY_PORT, TestCluster } from '../../shared/test-cluster.ts';
import { allowWarnings, collectProcessWarnings } from '../../shared/warnings.ts';
import { closeAfterEach } from '../closing.ts';
import { type Operator, setUpOperator } from '../operator.ts';
import { outcomeOf } from '../outcome.ts';

const RECOVERY_MS = 15_000;

function clearEnvironment(): void {
  delete process.env.RAFTLINE_PASSWORD_FILE;
}

const codeOf = (error: unknown) => (error as ClientError | undefined)?.code;

const MISTAKES: Record<
  string,
  { code: string } & Record<'make' | 'repair', (operator: Operator) => unknown>
> = {
  'a late password file': {
    code: 'UNAUTHENTICATED',
    make: operator => operator.setPassword('second'),
    repair: operator => operator.writeFile('second'),
  },
  'a user who was removed': {
    code: 'UNAUTHENTICATED',
    make: ({ root }) => root.request('remove-user', { user: 'app' }),
    repair: operator => operator.setPassword('first'),
  },
  'a wrong role': {
    code: 'DENIED',
    make: operator => operator.allow('/common/'),
    repair: operator => operator.allow('/app/', '/common/'),
  },
};

describe(
  'a client after a mistake with its login or permissions',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const warnings = collectProcessWarnings(
      /is denied|is allowed again|is not kept up to date|the registration of/,
    );
    allowWarnings('wrong-passwords');
    const app = (options: ClientOptions = {}): Client => cluster.client(['n1'], { user: 'app', ...options });
    let operator: Operator;

    beforeEach(async () => {
      warnings.length = 0;
      operator = await setUpOperator(cluster);
    });
    afterEach(clearEnvironment);

    it('one that has connected between the two steps of a rotation is served after the second, and knows its cluster', async () => {
      operator.writeFile('second');
      const client = app();
      expect(codeOf(await failureOf(client.get('/app/a')))).to.equal('UNAUTHENTICATED');
      await operator.setPassword('second');
      await advance(1_000);
      expect(await client.get('/app/a')).to.include({ value: null });
      const { identity } = contextOfClient(operator.root);
      expect(contextOfClient(client).identity.cluster).to.equal(identity.cluster);
    });

    slow.it('a wrong password fails every call at once, and costs the node few logins', async () => {
      const client = app({ password: 'wrong' });
      const end = now() + 60_000;
      while (now() < end) {
        const startedAt = now();
        expect(codeOf(await failureOf(client.get('/app/a')))).to.equal('UNAUTHENTICATED');
        expect(now() - startedAt, 'the milliseconds until the call fails').to.be.below(1_000);
        await advance(100);
      }
      expect(await countFailedLogins(operator.root)).to.be.within(8, 18);
    });

    it('without access control, a wrong password is sent once, and no later request waits for a login', async () => {
      await operator.root.request('access', { on: false });
      const client = app({ password: 'wrong' });
      await client.get('/app/a');
      await advance(20_000);
      const startedAt = now();
      await client.get('/app/a');
      expect(now() - startedAt).to.be.below(100);
    });

    for (const [mistake, { code, make, repair }] of Object.entries(MISTAKES)) {
      slow.it(`views and watches get nothing during ${mistake}, and then catch up`, async () => {
        const client = app();
        const { rev } = await operator.root.set('/app/size', '1');
        const settings = client.namespace('/').settings(['optional:common/', 'app/'], { size: 0 });
        let watched: number | undefined;
        void client
          .watch('/app/', { from: rev + 1 })
          .next()
          .then(({ value }) => {
            watched = value?.rev;
          });
        await settings.$ready;
        const state = () => {
          const { size, $isCurrent, $failure } = settings;
          return { size, $isCurrent, failure: codeOf($failure), watched, warnings: warnings.length };
        };
        await make(operator);
        const missed = await operator.root.set('/app/size', '2');
        await advance(40_000);
        expect(state()).to.deep.equal({
          size: 1,
          $isCurrent: false,
          failure: code,
          watched: undefined,
          warnings: 2,
        });
        await repair(operator);
        await advance(RECOVERY_MS);
        expect(state()).to.deep.equal({
          size: 2,
          $isCurrent: true,
          failure: undefined,
          watched: missed.rev,
          warnings: 4,
        });
      });
    }

    it('a view or watch that is denied at its start fails', async () => {
      const client = app();
      expect(codeOf(await failureOf(client.cached('/other/').ready))).to.equal('DENIED');
      expect(codeOf(await failureOf(client.watch('/other/').next()))).to.equal('DENIED');
    });

    slow.it(
      'a password that is not from a file ends a watch after a minute, but no view or registration',
      async () => {
        await operator.allowWriting('/');
        const client = app({ password: 'first' });
        const [cache, services] = [client.cached('/app/'), client.services('web')];
        const registration = await client.register('web', { id: 'a', address: 'a:80' });
        const [watch, watchWithFile] = [client, app()].map(each => outcomeOf(each.watch('/app/').next()));
        await advance(100);
        await operator.setPassword('second');
        await advance(59_000);
        expect(watch?.error).to.equal(undefined);
        await advance(60_000);
        expect({ fixed: codeOf(watch?.error), withFile: codeOf(watchWithFile?.error) }).to.deep.equal({
          fixed: 'UNAUTHENTICATED',
          withFile: undefined,
        });
        await operator.setPassword('first');
        await advance(RECOVERY_MS);
        expect({
          cache: cache.isCurrent,
          services: services.isCurrent,
          registration: registration.isThere,
        }).to.deep.equal({ cache: true, services: true, registration: true });
      },
    );
  }),
);

describe(
  'a node that accepts each login, but whose leader refuses the requests',
  simulated(() => {
    const closeLater = closeAfterEach();
    const startNode = async (isStale: boolean) =>
      closeLater(
        await startScriptedServer(({ op, id }, socket) => {
          if (isStale && op === 'get') reply(socket, id, rejection('UNAUTHENTICATED', true, false));
          else reply(socket, id);
        }),
      );

    async function readAt(...nodes: readonly ScriptedServer[]): Promise<unknown> {
      const addresses = nodes.map(({ address }) => address);
      const client = closeLater(connect(addresses, { user: 'app', password: 'right', shuffle: false }));
      return client.get('/a').then(({ value }) => value, codeOf);
    }

    it('is left for the next node', async () => {
      expect(await readAt(await startNode(true), await startNode(false))).to.equal('v');
    });

    it('fails the call well before its timeout if the next node does the same', async () => {
      const startedAt = now();
      expect(await readAt(await startNode(true), await startNode(true))).to.equal('UNAUTHENTICATED');
      expect(now() - startedAt).to.be.below(1_000);
    });
  }),
);

async function countFailedLogins(root: Client): Promise<number> {
  const { changes } = await root.request('changes', { prefix: '' });
  return (changes as readonly { type: string; count?: number }[]).reduce(
    (sum, { count = 0 }) => sum + count,
    0,
  );
}

// grpc-js has real sockets and timers.
long.describe('a client whose password changes, on real sockets', () => {
  const closeLater = closeAfterEach();
  collectProcessWarnings(/is denied|is allowed again/);
  let cluster: TestCluster;
  let operator: Operator;

  beforeEach(async () => {
    cluster = new TestCluster();
    await cluster.bootstrap({ nodes: 1, grpcListen: ANY_PORT });
    operator = await setUpOperator(cluster);
  });
  afterEach(async () => {
    clearEnvironment();
    await cluster.close();
  });

  for (const transport of ['lines', 'gRPC']) {
    async function follow() {
      const { address, grpcAddress } = cluster.node('n1').running ?? {};
      const target = transport === 'gRPC' ? `grpc://${grpcAddress}` : `${address}`;
      const client = closeLater(connect(target, { user: 'app', timeout: 60_000 }));
      const settings = client.settings(['optional:/common/', '/app/'], { size: 0 });
      await settings.$ready;
      const expectUpdate = async (size: number) => {
        await operator.root.set('/app/size', String(size));
        await eventually(`the settings have the size ${size}`, () => settings.size === size);
        expect(await client.get('/app/size')).to.include({ value: String(size) });
      };
      return { client, settings, expectUpdate };
    }

    it(`requests and views work during and after a rotation, over ${transport}`, async () => {
      const { client, expectUpdate } = await follow();
      operator.writeFile('second');
      await expectUpdate(1);
      contextOfClient(client).switchNode('was left between the two steps');
      await expectUpdate(-1);
      await operator.setPassword('second');
      await expectUpdate(2);
      // Setting the same password again ends the earlier logins too.
      await operator.setPassword('second');
      await expectUpdate(3);
    });

    it(`a view outlasts a late password file, over ${transport}`, async () => {
      const { settings, expectUpdate } = await follow();
      await operator.setPassword('second');
      await eventually('the denial is reported', () => codeOf(settings.$failure) === 'UNAUTHENTICATED');
      operator.writeFile('second');
      await expectUpdate(1);
      expect(settings.$failure).to.equal(undefined);
    });
  }
});
