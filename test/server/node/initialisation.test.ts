import { expect } from 'chai';
import { currentPlatform } from '../../../client/connection/platform.ts';
import {
  checkInstances,
  checkOwnEntry,
  foundingOf,
  initialisePeers,
  writeFirstEntry,
} from '../../../server/node/initialisation.ts';
import type { Storage } from '../../../server/ports/storage.ts';
import type { Failure } from '../../../src/wire/errors.ts';
import { outcomeOfError } from '../../../src/wire/reply.ts';
import { freeAddress } from '../../../tools/shared/free-ports.ts';
import { long } from '../../shared/long.ts';
import {
  type ReceivedRequest,
  rejection,
  type ScriptedServer,
  startScriptedServer,
} from '../../shared/scripted-server.ts';
import { simulated } from '../../shared/simulated.ts';

const NODES = ['n1', 'n2', 'n3', 'n4'].map((id, index) => ({ id, address: `host:${7001 + index}` }));

describe('what a founder checks and records', () => {
  it('a founder records the ids of the other founders that it has not met, and with force those that are absent', () => {
    const instances = { n1: 'a', n2: 'b', n3: 'c', n9: 'z' };
    const founding = (force: boolean) =>
      foundingOf('n1', { nodes: NODES, force, instances }, new Map([['n2', 'b']]));
    expect(founding(false)).to.deep.equal({ peers: { n3: 'c' }, absent: [] });
    expect(founding(true)).to.deep.equal({ peers: { n3: 'c' }, absent: ['n4'] });
  });

  it('an init is rejected only if it contradicts a recorded data-directory id', () => {
    const known = new Map([['n2', 'b']]);
    checkInstances({ n2: 'b', n3: 'c' }, known);
    expect(() => checkInstances({ n2: 'other' }, known)).to.throw('n2 has lost its data');
  });

  it('the list must have this node at its port, under any host name', () => {
    checkOwnEntry(NODES, { id: 'n2', address: '0.0.0.0:7002' });
    expect(() => checkOwnEntry(NODES, { id: 'n2', address: 'host:7009' })).to.throw(
      'the list says host:7002',
    );
    expect(() => checkOwnEntry(NODES, { id: 'n9', address: 'host:7009' })).to.throw('add n9=host:7009');
  });

  it('the first entry is written as committed in term 1, and a vote from before a crash is kept', () => {
    const voted = { term: 3, votedFor: 'n2' };
    for (const [stored, vote] of [
      [
        { term: 0, votedFor: null },
        { term: 1, votedFor: null },
      ],
      [voted, voted],
    ] as const) {
      const batches: object[] = [];
      const storage = { write: (batch: object) => batches.push(batch) } as unknown as Storage;
      const recovered = writeFirstEntry(storage, stored, NODES);
      expect(recovered).to.deep.include({ vote, commit: 1 });
      expect(recovered.entries[0]).to.include({ index: 1, term: 1, size: 256 });
      expect(batches).to.deep.equal([{ mark: 0, vote, entries: recovered.entries, commit: 1 }]);
    }
  });
});

/** How the replies of a peer differ from those of an empty node. */
type Script = Readonly<Record<string, object | ((request: ReceivedRequest) => object)>>;

const rejects = (code: string) => rejection(code, true, false);
const EMPTY: Script = {};
const MEMBER: Script = { hello: { role: 'follower', cluster: 'c' } };
const WITH_DATA: Script = { ...MEMBER, status: { rev: 5 } };
const LOST: Script = { status: { lost: true } };
const DOWN = undefined;

long.describe(
  'the two phases of init',
  simulated(() => {
    const servers: ScriptedServer[] = [];
    afterEach(() => Promise.all(servers.splice(0).map(server => server.close())));

    async function startPeer(id: string, script: Script): Promise<string> {
      const server = await startScriptedServer((request, socket) => {
        const scripted = script[request.op];
        const empty = {
          ok: true,
          rev: 0,
          node: id,
          role: 'uninitialised',
          cluster: null,
          instance: `disk-${id}`,
        };
        const reply = { ...empty, ...(typeof scripted === 'function' ? scripted(request) : scripted) };
        socket.write(`${JSON.stringify(reply)}\n`);
      });
      servers.push(server);
      return server.address;
    }

    /** Runs init at n1, whose peers are n2, n3 and so on. `inits` are the requests of the second phase. */
    async function init(scripts: readonly (Script | undefined)[], force = false) {
      const first = servers.length;
      const peers = [];
      for (const [index, script] of scripts.entries()) {
        const id = `n${index + 2}`;
        peers.push({ id, address: await (script ? startPeer(id, script) : freeAddress()) });
      }
      const nodes = [{ id: 'n1', address: 'host:7001' }, ...peers];
      const cluster = { id: 'c', nodes, force, instances: { n1: 'disk-n1' } };
      let error: Failure | undefined;
      const instances = await initialisePeers(peers, cluster, { platform: currentPlatform() }).catch(
        thrown => {
          ({ error } = outcomeOfError(thrown) as { error: Failure });
        },
      );
      const inits = servers
        .slice(first)
        .flatMap(({ received }) => received.filter(({ op }) => op === 'init'));
      return {
        instances,
        error,
        inits,
        nodes: Object.fromEntries(nodes.map(node => [node.id, node.address])),
      };
    }

    it('every peer gets the list and the data-directory ids of all nodes', async () => {
      const { instances, inits, nodes } = await init([EMPTY, EMPTY]);
      expect(instances).to.deep.equal({ n1: 'disk-n1', n2: 'disk-n2', n3: 'disk-n3' });
      const request = { op: 'init', nodes, forward: false, instances };
      expect(inits).to.deep.equal([request, request]);
    });

    it('with force, nodes that are down are left out, and nodes that have lost their data are included', async () => {
      const { instances, inits } = await init([LOST, DOWN], true);
      expect(instances).to.deep.equal({ n1: 'disk-n1', n2: 'disk-n2' });
      expect(inits.map(({ force }) => force)).to.deep.equal([true]);
    });

    it('an interrupted init can be repeated, even after a majority has accepted writes', async () => {
      for (const scripts of [
        [MEMBER, EMPTY],
        [WITH_DATA, WITH_DATA],
      ])
        expect((await init(scripts)).error).to.equal(undefined);
    });

    const hasData = /^n2 at \S+ has data of this cluster, and most other nodes have none/;
    const rejections: [string, (Script | undefined)[], force: boolean, code: string, RegExp][] = [
      ['is down', [EMPTY, DOWN], false, 'NODE_UNREACHABLE', /^n3 at \S+ does not respond/],
      [
        'is another service',
        [{ hello: rejects('UNKNOWN_OP') }],
        false,
        'NODE_UNREACHABLE',
        /is not a raftline node/,
      ],
      [
        'is another service, even with force',
        [{ hello: rejects('UNKNOWN_OP') }],
        true,
        'NODE_UNREACHABLE',
        /is not a raftline node/,
      ],
      ['has another id', [{ hello: { node: 'n9' } }], true, 'UNKNOWN_NODE', /is n9, not n2/],
      [
        'belongs to another cluster',
        [{ hello: { role: 'leader', cluster: 'd' } }],
        true,
        'ALREADY_INITIALISED',
        /belongs to cluster d/,
      ],
      ['has the only copy of the data', [WITH_DATA, EMPTY], true, 'ALREADY_INITIALISED', hasData],
      [
        'has data, and only half of the nodes are members',
        [WITH_DATA, WITH_DATA, EMPTY],
        true,
        'ALREADY_INITIALISED',
        hasData,
      ],
      [
        'is a member that hides its status',
        [{ ...MEMBER, status: rejects('UNAUTHENTICATED') }, EMPTY],
        true,
        'ALREADY_INITIALISED',
        hasData,
      ],
      ['has lost its data', [LOST, LOST], false, 'CLUSTER_MISMATCH', /^n2 has lost its data.*init --force$/],
      [
        'has lost its data and another is a member, even with force',
        [MEMBER, LOST],
        true,
        'CLUSTER_MISMATCH',
        /^n3 has lost its data/,
      ],
    ];
    for (const [condition, scripts, force, code, message] of rejections)
      it(`init changes no node if a peer ${condition}`, async () => {
        const { error, inits } = await init(scripts, force);
        expect(error).to.include({ code, definite: true });
        expect(error?.message).to.match(message);
        expect(inits).to.deep.equal([]);
      });

    it('if a concurrent init has taken a peer, the error says whether any node has started with this list', async () => {
      const taken = { init: rejects('ALREADY_INITIALISED') };
      const none = await init([taken]);
      expect(none.error).to.deep.include({ code: 'ALREADY_INITIALISED', definite: true, begun: [] });
      expect(none.error?.message).to.match(/nothing was changed$/);
      expect(none.inits).to.have.length(1);
      const some = await init([EMPTY, { init: rejects('CLUSTER_MISMATCH') }, taken]);
      expect(some.error).to.deep.include({ code: 'ALREADY_INITIALISED', definite: false, begun: ['n2'] });
      expect(some.error?.message).to.match(/^n4 at .* n2 started with this list/);
    });

    it('a peer that reports lost data in the second phase fails init, and other failures leave its outcome unknown', async () => {
      const full = { init: rejects('NO_SPACE') };
      expect((await init([full, { init: rejects('CLUSTER_MISMATCH') }])).error?.code).to.equal(
        'CLUSTER_MISMATCH',
      );
      const { error } = await init([EMPTY, full]);
      expect(error).to.include({ code: 'NODE_UNREACHABLE', definite: false });
      expect(error?.message).to.match(/^NO_SPACE it is; .* send the same init again$/);
    });
  }),
);
