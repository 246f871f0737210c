import { expect } from 'chai';
import { createKvService } from '../../../../server/api/etcd/keys.ts';
import { type ErrorCode, failure } from '../../../../src/wire/errors.ts';
import { failed } from '../../../../src/wire/reply.ts';
import { long } from '../../../shared/long.ts';
import { advance, simulated } from '../../../shared/simulated.ts';
import {
  type Any,
  callerOf,
  entryOf,
  gate,
  HEADER,
  REV,
  RecordingCall,
  rejection,
  ScriptedNode,
} from './scripted-node.ts';

const COMPACTED = 'OUT_OF_RANGE: etcdserver: mvcc: required revision has been compacted';
const ALL = { key: 'a', rangeEnd: 'z' };
const get = (key: string, fields = {}) => ({ requestRange: { key, ...fields } });
const put = (key: string) => ({ requestPut: { key } });
const page = (keys: string, fields = {}) => ({
  entries: [...keys].map(key => entryOf(key, { mod: key.charCodeAt(0) })),
  count: keys.length,
  more: false,
  ...fields,
});
const read = (keys: string) => ({ ok: true, rev: REV, ...page(keys) });
const unavailable = (code: ErrorCode) => failed(failure(code, 'why'));

long.describe(
  'the etcd KV service on a scripted node',
  simulated(() => {
    let node: ScriptedNode;

    beforeEach(() => {
      node = new ScriptedNode().on('get', ({ key }: Any) => entryOf(key)).on('range', page('ab'));
      node.on('txn', ({ then }: Any) => ({ succeeded: true, results: then.map(() => read('')) }));
    });

    const kv = (method: string, fields: object, call?: RecordingCall) =>
      callerOf('etcdserverpb.KV', createKvService(node))(method, fields, call);
    /** The requests with which a transaction is served: `read`, `stale` or `txn` through the log. */
    async function opsOf(txn: object): Promise<string> {
      node.requests.length = 0;
      const reply = await kv('Txn', txn);
      return typeof reply === 'string'
        ? reply
        : node.requests.map(({ op, isReadOnly, read = 'read' }) => (isReadOnly ? read : op)).join(' ');
    }

    it('a Txn that writes reserves memory for its past ranges too', async () => {
      let reserved: Any;
      const call = Object.assign(new RecordingCall(), {
        beforeServing(request?: object) {
          reserved = request;
          return undefined;
        },
      });
      await kv('Txn', { success: [put('a')], failure: [get('b', { ...ALL, revision: 3 })] }, call);
      expect(reserved.then.at(-1)).to.include({ op: 'range', rev: 3 });
    });

    it('only a plain read of one key is a get, and every option reaches the range', async () => {
      const range = { op: 'range', key: 'a' };
      for (const [fields, request] of [
        [{}, { op: 'get', key: 'a' }],
        [{ serializable: true }, { op: 'get', key: 'a', read: 'stale' }],
        [
          { rangeEnd: '\0', limit: 5 },
          { ...range, to: '', limit: 5 },
        ],
        [
          { rangeEnd: '\0b', limit: -1 },
          { ...range, to: '\0b', hidesOutlines: true },
        ],
        [
          { rangeEnd: 'b', limit: '9223372036854775807' },
          { ...range, to: 'b', hidesOutlines: true },
        ],
        [{ keysOnly: true }, { ...range, only: 'keys' }],
        [
          { countOnly: true, sortTarget: 4, limit: 1 },
          { op: 'range', key: 'a', only: 'count', by: 'value', bytes: true, limit: 1 },
        ],
        [
          { countOnly: true, sortTarget: 1, limit: 4_096 },
          { op: 'range', key: 'a', only: 'count', by: 'version', limit: 4_096 },
        ],
        [{ revision: 3 }, { ...range, rev: 3 }],
        [{ revision: -3 }, range],
        [{ sortOrder: 2 }, { ...range, desc: true }],
        [{ sortTarget: 2 }, { ...range, by: 'create' }],
        [{ minModRevision: 2 }, { ...range, minMod: 2 }],
        [{ maxModRevision: '9223372036854775807' }, { ...range, maxMod: Number.MAX_SAFE_INTEGER }],
        [{ minCreateRevision: '-9223372036854775807' }, { ...range, minCreate: 0 }],
        [{ maxCreateRevision: 2 }, { ...range, maxCreate: 2 }],
      ] as const) {
        await kv('Range', { key: 'a', ...fields });
        expect(node.requests.splice(0)).to.deep.equal([request]);
      }
      for (const fields of [{ sortOrder: -1 }, { sortOrder: 3 }, { sortTarget: 5 }])
        expect(await kv('Range', { key: 'a', ...fields })).to.include('invalid sort option');
      expect(await kv('Range', {})).to.include('key is not provided');
    });

    it('nothing is sent before memory for the reply is reserved', async () => {
      const call = new RecordingCall();
      const { opened, open } = gate();
      call.reservation = opened;
      const txns = [
        { success: [get('a')] },
        { success: [put('a'), get('b', { revision: 2 })] },
        { compare: [{ key: 'a' }] },
      ];
      const replies = [
        kv('Range', ALL, call),
        kv('Put', { key: 'a' }, call),
        ...txns.map(txn => kv('Txn', txn, call)),
      ];
      await advance(1);
      expect(node.ops).to.deep.equal([]);
      open();
      for (const reply of await Promise.all(replies)) expect(reply).to.have.property('header');
    });

    it('a truncated range is rejected unless the client has set a limit', async () => {
      node.on('range', page('ab', { more: true, count: 9 }));
      expect(await kv('Range', { ...ALL, limit: 9 })).to.deep.include({
        header: HEADER,
        more: true,
        count: 9,
      });
      expect(await kv('Range', ALL)).to.include('read it in pages');
    });

    it('the last compacted revision is readable only while it is the current one', async () => {
      node.compactTo(4);
      expect(await kv('Range', { key: 'a', revision: 4 })).to.equal(COMPACTED);
      expect(await kv('Range', { key: 'a', revision: 5 })).to.have.property('kvs');
      node.compactTo(REV);
      expect(await kv('Range', { key: 'a', revision: REV })).to.have.property('kvs');
    });

    it('Compact discards the revisions before the given one, which must be retained', async () => {
      for (const revision of [0, REV])
        expect(await kv('Compact', { revision })).to.deep.equal({ header: HEADER });
      expect(await kv('Compact', { revision: REV + 1 })).to.include('future revision');
      expect(await kv('Compact', { revision: -1 })).to.equal(COMPACTED);
      node.compactTo(4);
      expect(await kv('Compact', { revision: 5 })).to.equal(COMPACTED);
      expect(node.sent('compact').map(({ rev }) => rev)).to.deep.equal([0, 6]);
    });

    it('a transaction bypasses the log unless a branch writes, and is stale only if all of it may be', async () => {
      const [compare, stale] = [[ALL], get('a', { serializable: true })];
      const nested = (...failure: object[]) => ({ requestTxn: { failure } });
      for (const [txn, ops] of [
        [{}, 'read'],
        [{ compare, success: [get('a', { revision: 2 })], failure: [nested(get('b'))] }, 'read'],
        [{ success: [stale, stale] }, 'stale'],
        [{ success: [stale, get('b')] }, 'read'],
        [{ compare, success: [stale] }, 'read'],
        [{ success: [stale], failure: [stale] }, 'read'],
        [{ success: [get('a'), put('b')] }, 'txn'],
        [{ failure: [nested(put('b'))] }, 'txn'],
      ] as const)
        expect(await opsOf(txn)).to.equal(ops);
      expect(await opsOf({ success: Array(129).fill(stale) })).to.include('too many operations');
    });

    it('a read-only transaction fails with the first revision that etcd could not read', async () => {
      node.compactTo(4);
      node.on('txn', { succeeded: true, results: [read('a'), unavailable('FUTURE_REV')] });
      const readAt = (revision: number) =>
        opsOf({ success: [get('a', { revision }), get('a', { revision: 9 })] });
      expect(await readAt(4)).to.equal(COMPACTED);
      expect(await readAt(5)).to.include('future revision');
    });

    describe('a transaction that writes and has a range at a past revision', () => {
      const past = get('p', { revision: 5, serializable: true });
      const NO_OP = JSON.parse('{"op":"txn","then":[]}');
      const taken = (succeeded: boolean) => ({ succeeded, results: [{}, {}] });
      /** The reply to the read of one range, and of the conditions. */
      const reads = (outcome: object, succeeded = true) => ({ results: [outcome, taken(succeeded)] });
      const compacted = reads(unavailable('COMPACTED'));

      it('the range is read beforehand, linearizably, and an error other than its revision fails the call', async () => {
        expect(await opsOf({ success: [put('a'), past] })).to.equal('read txn');
        node.on('txn', rejection('DENIED'));
        expect(await opsOf({ failure: [put('a'), past] })).to.include('permission denied');
        expect(node.requests).to.have.length(1);
      });

      it('an unavailable revision rolls back the writes of its branch, which a second read identifies', async () => {
        node.on('txn', compacted, rejection('CONFLICT'), compacted);
        const nested = { requestTxn: { compare: [{ key: 'n' }], success: [put('b')] } };
        const txn = {
          compare: [{ key: 'c' }],
          success: [past, get('g'), { requestDeleteRange: { key: 'a' } }],
          failure: [nested],
        };
        expect(await opsOf(txn)).to.equal(COMPACTED);
        const [, write, { then: queries }] = node.requests;
        const probe = queries.at(-1);
        expect(write.then[0]).to.deep.equal({
          op: 'remove',
          key: 'a',
          if: [{ key: 'a', absent: true, exists: true }],
        });
        expect([probe.if, probe.then]).to.deep.equal([write.if, [NO_OP, NO_OP, NO_OP]]);
        expect([probe.else[0].if, probe.else[0].then]).to.deep.equal([write.else[0].if, [NO_OP]]);
      });

      it('any other failure of the write takes precedence over the revision', async () => {
        node.on('txn', compacted, rejection('DENIED'));
        expect(await opsOf({ success: [put('a'), past] })).to.include('permission denied');
      });

      it('it is repeated if its future revision has arrived meanwhile', async () => {
        const txn = { success: [put('a'), past] };
        const future = reads(unavailable('FUTURE_REV'));
        node.on('txn', future, rejection('CONFLICT'), reads(read('p')), taken(true));
        expect(await opsOf(txn)).to.equal('read txn read txn');
        expect(node.requests.at(-1).then[1]).to.deep.equal(NO_OP);
        node.on('txn', future, rejection('CONFLICT'), future);
        expect(await opsOf(txn)).to.include('future revision');
      });

      it('it is given up after eight rollbacks whose branch is no longer taken', async () => {
        const otherBranch = reads(unavailable('COMPACTED'), false);
        node.on('txn', ({ isReadOnly }: Any) => (isReadOnly ? otherBranch : rejection('CONFLICT')));
        expect(await opsOf({ success: [put('a'), past] })).to.include('its comparisons kept changing');
        expect(node.requests.filter(({ isReadOnly }) => !isReadOnly)).to.have.length(8);
      });
    });
  }),
);
