import { expect } from 'chai';
import { CallDispatcher } from '../../../../server/api/etcd/call-dispatcher.ts';
import { failure } from '../../../../src/wire/errors.ts';
import { advance, now, simulated } from '../../../shared/simulated.ts';
import { TestHost } from '../../net/test-host.ts';
import { type Any, ScriptedNode, textOf } from './scripted-node.ts';

const RANGE = { path: '/etcdserverpb.KV/Range', isStreaming: false };
const WATCH = { path: '/etcdserverpb.Watch/Watch', isStreaming: true };
const KEEP_ALIVE = { path: '/etcdserverpb.Lease/LeaseKeepAlive', isStreaming: true };
const INVALID_TOKEN = 'etcdserver: invalid auth token';
const NO_LEADER = 'UNAVAILABLE: etcdserver: no leader';

describe(
  'the dispatcher of etcd calls',
  simulated(() => {
    let node: ScriptedNode;
    let dispatcher: CallDispatcher;
    let connection: Any;
    let log: string[];
    let identity: object;
    let hasRoom: boolean;

    beforeEach(() => {
      node = new ScriptedNode();
      Object.assign(node.service, { isAccessControlOn: true, tokens: { ttlMs: 60_000, extend: () => true } });
      dispatcher = new CallDispatcher(node);
      log = [];
      hasRoom = true;
      identity = { login: 1 };
      node.service.authenticate = async (header: string) => {
        log.push(header);
        return identity;
      };
      connection = Object.assign(new TestHost(), { service: node.service }).connect();
    });

    async function dispatch(endpoint: object, header?: string, needsLeader = false): Promise<Any> {
      const call: Any = { connection, needsLeader, encoding: 'protobuf', states: [] };
      call.admit = (kind: string) => hasRoom || kind === 'urgent';
      call.run = () => call.states.push('running');
      call.end = call.abort = (error: Any) => call.states.push(textOf(error));
      dispatcher.dispatch(call, endpoint as Any, header);
      await advance(1);
      return call;
    }

    it('a token may have a Bearer prefix, and Authenticate ignores it', async () => {
      for (const header of ['a', 'bearer  b'])
        expect((await dispatch(RANGE, header)).identity).to.deep.equal(identity);
      expect(connection.caller).to.deep.equal(identity);
      expect((await dispatch({ path: '/etcdserverpb.Auth/Authenticate' }, 'c')).identity).to.deep.equal({});
      expect(log).to.deep.equal(['Bearer a', 'Bearer b']);
    });

    it('a rejected token fails every call except a watch stream, which rejects its watches', async () => {
      identity = failure('UNAUTHENTICATED', 'why');
      expect(await dispatch(WATCH, 'a')).to.deep.include({ states: ['running'], identity: { login: -1 } });
      for (const call of [await dispatch(KEEP_ALIVE, 'a'), await dispatch(RANGE, 'a')])
        expect(call.states).to.deep.equal([`UNAUTHENTICATED: ${INVALID_TOKEN}`]);
      identity = failure('BUSY', 'why');
      expect((await dispatch(WATCH, 'a')).states[0]).to.include('too many requests');
    });

    it('a node that is short of memory rejects a call before it checks the token, but not a keep-alive', async () => {
      hasRoom = false;
      expect((await dispatch(RANGE, 'a')).states[0]).to.include('too many requests');
      expect((await dispatch(KEEP_ALIVE, 'b')).states).to.deep.equal(['running']);
      expect(log).to.deep.equal(['Bearer b']);
    });

    it('only the tokens of open streams with a login are extended', async () => {
      await dispatch(WATCH, 'open');
      await dispatch(RANGE, 'unary');
      (await dispatch(KEEP_ALIVE, 'finished')).onFinished();
      identity = {};
      await dispatch(WATCH, 'ignored');
      const extended: string[] = [];
      node.service.tokens.extend = (token: string) => extended.push(token);
      dispatcher.sweep(now() + 6_000);
      expect(extended).to.deep.equal(['open']);
    });

    it('the token of a stream is extended ten times per TTL, and when the stream ends', async () => {
      const call = await dispatch(WATCH, 'open');
      let extensions = 0;
      node.service.tokens.extend = () => (extensions += 1);
      const start = Math.ceil(now()) + 6_000;
      for (let elapsed = 0; elapsed < 60_000; elapsed += 500) dispatcher.sweep(start + elapsed);
      expect(extensions).to.equal(10);
      call.onFinished();
      expect(extensions).to.equal(11);
    });

    it('calls that require a leader fail after 3 s without one, which is checked twice a second', async () => {
      const [strict, lenient] = [await dispatch(WATCH, undefined, true), await dispatch(WATCH)];
      const seenAt = Math.ceil(now()) + 10_000;
      dispatcher.sweep(seenAt);
      node.status.leader = null;
      for (const elapsed of [2_500, 2_999]) dispatcher.sweep(seenAt + elapsed);
      expect(strict.states).to.deep.equal(['running']);
      dispatcher.sweep(seenAt + 3_000);
      expect([strict.states, lenient.states]).to.deep.equal([['running', NO_LEADER], ['running']]);
      expect((await dispatch(RANGE, undefined, true)).states).to.deep.equal([NO_LEADER]);
      expect((await dispatch(RANGE)).states).to.deep.equal(['running']);
      node.status.leader = {};
      expect((await dispatch(RANGE, undefined, true)).states).to.deep.equal(['running']);
    });

    it('a node that starts without a leader rejects such calls after 3 s', async () => {
      node.status.leader = null;
      dispatcher.sweep(now() + 3_001);
      expect((await dispatch(RANGE, undefined, true)).states).to.deep.equal([NO_LEADER]);
    });

    it('a shutdown aborts the open streams, and lets unary calls finish', async () => {
      const calls = [await dispatch(WATCH), await dispatch(WATCH), await dispatch(RANGE)];
      calls[1].onFinished();
      dispatcher.shutDown();
      expect(calls.map(({ states }) => states[1])).to.deep.equal([
        'UNAVAILABLE: etcdserver: server stopped',
        undefined,
        undefined,
      ]);
    });
  }),
);
