import { expect } from 'chai';
import { eventually } from '../cluster.ts';
import { expectRejection, type Subject } from './subject.ts';

/** The first stage that supports each operation. */
const FIRST_STAGE_BY_OP: Readonly<Record<string, number>> = {
  ...{ help: 0, hello: 0, ping: 0, status: 0, quit: 0, get: 0, set: 0, remove: 0, list: 0 },
  ...{
    add: 4,
    txn: 4,
    watch: 4,
    unwatch: 4,
    progress: 4,
    members: 4,
    hash: 4,
    changes: 4,
    range: 4,
    compact: 4,
  },
  ...{ auth: 5, whoami: 5, users: 5, roles: 5, access: 5, clients: 5 },
  ...{ 'set-user': 5, 'remove-user': 5, 'set-role': 5, 'remove-role': 5 },
  ...{ 'set-policy': 5, 'remove-policy': 5, policies: 5, purge: 5, validate: 5 },
  ...{ grant: 6, renew: 6, revoke: 6, leases: 6, session: 6, init: 6, 'transfer-leader': 6 },
  ...{
    snapshot: 7,
    backup: 7,
    'add-learner': 8,
    'change-membership': 8,
    'remove-node': 8,
    'hold-level': 8,
    'note-backup': 7,
  },
};

/** `help`, `hello`, `ping`, `status`, `quit`, and what a stage does not have yet. */
export function nodeInfo({ connect, address }: Subject): void {
  describe('node information', () => {
    it('a node sends nothing before the first request', async () => {
      const client = await connect();
      const reply = await client.request('ping');
      expect(reply).to.deep.equal({ ok: true, rev: reply.rev, pong: true });
    });

    it('help has a description and an example for every operation', async () => {
      const client = await connect();
      const hello = await client.request({ op: 'hello' });
      const help = await client.request({ op: 'help' });
      expect(help).to.have.all.keys('ok', 'rev', 'ops');
      expect(Object.keys(help.ops)).to.have.members(hello.ops);
      for (const [op, usage] of Object.entries(help.ops as Record<string, string>)) {
        expect(usage).to.not.contain('\n');
        const example = /\{.*\}/.exec(usage)?.[0];
        expect(JSON.parse(example ?? 'null'), usage).to.include({ op });
      }
    });

    it('hello reports the node, its limits and exactly the operations of its stage', async () => {
      const hello = await (await connect()).request({ op: 'hello' });
      expect(hello).to.have.all.keys(
        ...['ok', 'rev', 'name', 'version', 'protocol', 'node', 'cluster', 'stage', 'role', 'leader'],
        ...['limits', 'ops'],
      );
      expect(hello).to.include({ ok: true, name: 'raftline', protocol: 1 });
      expect(hello.version).to.match(/^\d+\.\d+\.\d+/);
      expect(hello.node).to.match(/^[A-Za-z0-9._-]{1,64}$/);
      expect(hello.limits).to.include({
        line: 1_048_576,
        key: 1_024,
        value: 1_000_000,
        nesting: 16,
        integer: 2 ** 53 - 1,
      });
      const expectedOps = Object.keys(FIRST_STAGE_BY_OP).filter(
        op => (FIRST_STAGE_BY_OP[op] ?? 0) <= hello.stage,
      );
      expect(hello.ops).to.have.members(expectedOps);
    });

    it('status includes every documented field', async () => {
      const client = await connect();
      const hello = await client.request({ op: 'hello' });
      const status = await client.request({ op: 'status' });
      expect(status).to.include.all.keys(
        ...['ok', 'rev', 'node', 'address', 'version', 'cluster', 'stage', 'role', 'term', 'leader'],
        ...[
          'commit',
          'applied',
          'log',
          'snapshot',
          'keys',
          'bytes',
          'connections',
          'watches',
          'uptime',
          'members',
        ],
      );
      expect(status).to.include({ node: hello.node, stage: hello.stage, address: address() });
      expect(status.role).to.be.oneOf([
        ...['single', 'uninitialised', 'learner', 'follower', 'candidate', 'leader'],
      ]);
      expect(status.leader).to.deep.equal(hello.leader);
      expect(status.log).to.have.all.keys('first', 'last', 'bytes');
      expect(status.snapshot).to.have.all.keys('index', 'term', 'bytes');
      for (const count of ['rev', 'term', 'commit', 'applied', 'keys', 'connections', 'watches', 'uptime']) {
        expect(status[count], count).to.satisfy(Number.isSafeInteger);
      }
      const self = status.members.find((member: { id: string }) => member.id === hello.node);
      expect(self).to.include({ id: hello.node, address: address(), role: 'voter' });
    });

    it('status counts keys', async () => {
      const client = await connect();
      await client.request({ op: 'get', key: '/counted' }); // so that the queried node is up to date, whichever node leads
      const before = await client.request('status');
      await client.request({ op: 'set', key: '/counted', value: '' });
      await client.request({ op: 'get', key: '/counted' });
      expect((await client.request('status')).keys).to.equal(before.keys + 1);
      await client.request({ op: 'remove', key: '/counted' });
      await client.request({ op: 'get', key: '/counted' });
      expect((await client.request('status')).keys).to.equal(before.keys);
    });

    it('status counts connections', async () => {
      const client = await connect();
      // A connection of an earlier test may still be closing, so retry until the count rises by exactly one.
      await eventually('status counts the new connection', async () => {
        const before = await client.request('status');
        const other = await connect();
        await other.request('ping');
        const statusDuring = await client.request('status');
        return statusDuring.connections === before.connections + 1;
      });
    });

    it('quit closes the connection after all pending replies', async () => {
      const client = await connect();
      client.send({ op: 'get', key: '/q' }, { op: 'ping', id: 'p' }, 'quit', 'ping');
      const replies = (await client.readUntilClosed()).map(line => JSON.parse(line));
      expect(replies.map(reply => reply.ok)).to.deep.equal([true, true, true]);
      expect(replies.at(-1)).to.have.all.keys('ok', 'rev');
    });

    it('an operation of a later stage is rejected with the number of that stage', async () => {
      const client = await connect();
      const { stage } = await client.request({ op: 'hello' });
      for (const [op, from] of Object.entries(FIRST_STAGE_BY_OP).filter(([, from]) => from > stage)) {
        const error = expectRejection(await client.request({ op, id: op }), 'WRONG_STAGE');
        expect(error, op).to.include({ stage: from });
        expect(error.message).to.contain(`stage ${from}`).and.to.contain(`stage ${stage}`);
      }
      for (const field of stage < 6 ? ['lease', 'session', 'seq'] : []) {
        const set = { op: 'set', key: '/later', value: '', [field]: 1 };
        expect(expectRejection(await client.request(set), 'WRONG_STAGE')).to.include({ stage: 6 });
      }
      const { value } = await client.request({ op: 'get', key: '/later' });
      expect(value).to.equal(null);
    });
  });
}
