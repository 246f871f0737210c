import { expect } from 'chai';
import { createKvService } from '../../../../src/api/etcd/keys.ts';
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

const PAGE = 4_096;
/** What an entry with a one-letter key and value counts against the size of a reply. */
const ENTRY_BYTES = 66;
const COMPACTED = 'OUT_OF_RANGE: etcdserver: mvcc: required revision has been compacted';
const ALL = { key: 'a', rangeEnd: 'z' };
const BY_MOD = { ...ALL, sortTarget: 3 };
const get = (key: string, fields = {}) => ({ requestRange: { key, ...fields } });
const put = (key: string) => ({ requestPut: { key } });
const page = (keys: string, fields = {}) => ({
  entries: [...keys].map(key => entryOf(key, { mod: key.charCodeAt(0) })),
  count: keys.length,
  more: false,
  ...fields,
});
const keysOf = ({ kvs }: Any) => kvs.map(({ key }: Any) => key).join('');

long.describe(
  'the etcd KV service on a scripted node',
  simulated(() => {
    let node: ScriptedNode;

    beforeEach(() => {
      node = new ScriptedNode().on('get', ({ key }: Any) => entryOf(key)).on('range', page('ab'));
      node.on('txn', ({ then }: Any) => ({ succeeded: true, results: then.map(() => page('')) }));
    });

    const kv = (method: string, fields: object, call?: RecordingCall) =>
      callerOf('etcdserverpb.KV', createKvService(node))(method, fields, call);
    const limitReplies = (entries: number) => {
      node.server.backlog.maxBytes = entries * ENTRY_BYTES;
    };
    /** The operations with which a transaction is served. */
    async function opsOf(txn: object): Promise<string> {
      node.requests.length = 0;
      const reply = await kv('Txn', txn);
      return typeof reply === 'string' ? reply : node.ops.join(' ');
    }

    it('only a plain read of one key is a get, and every option reaches the range', async () => {
      const range = { op: 'range', key: 'a', limit: PAGE };
      for (const [fields, request] of [
        [{}, { op: 'get', key: 'a' }],
        [{ serializable: true }, { op: 'get', key: 'a', read: 'stale' }],
        [
          { rangeEnd: '\0', limit: 5 },
          { ...range, to: '', limit: 5 },
        ],
        [
          { rangeEnd: '\0b', limit: -1 },
          { ...range, to: '\0b' },
        ],
        [
          { rangeEnd: 'b', limit: '9223372036854775807' },
          { ...range, to: 'b' },
        ],
        [{ keysOnly: true }, { ...range, only: 'keys' }],
        [
          { countOnly: true, sortTarget: 4 },
          { op: 'range', key: 'a', only: 'count', by: 'value', bytes: true },
        ],
        [
          { countOnly: true, sortTarget: 1 },
          { op: 'range', key: 'a', only: 'count', by: 'version' },
        ],
        [{ revision: 3 }, { ...range, rev: 3 }],
        [{ revision: -3 }, range],
        [{ sortOrder: 2 }, { ...range, desc: true }],
        [{ sortTarget: 2 }, range],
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

    for (const [sortOrder, cursor] of [
      [1, { key: 'k\0', to: 'z' }],
      [2, { key: 'a', to: 'k', desc: true }],
    ] as const)
      it(`later pages continue after the last key, at the revision of the first (sort order ${sortOrder})`, async () => {
        node.on(
          'range',
          page(`b${'k'.repeat(PAGE - 1)}`, { more: true, count: 9_000 }),
          page('mn', { more: true, rev: 9 }),
        );
        const reply = await kv('Range', { ...ALL, sortOrder, limit: PAGE + 2 });
        expect(node.requests.slice(1)).to.deep.equal([
          { op: 'range', ...cursor, rev: REV, read: 'stale', limit: 2 },
        ]);
        expect(reply).to.deep.include({ header: HEADER, count: 9_000, more: true });
        expect(reply.kvs).to.have.length(PAGE + 2);
      });

    it('paging stops at the limit, at a short page, and above the maximum reply size', async () => {
      node.on('range', page('ab', { more: true }), page('c'));
      expect(keysOf(await kv('Range', { ...ALL, limit: 5 }))).to.equal('ab');
      const full = page('k'.repeat(PAGE), { more: true });
      node.on('range', full);
      await kv('Range', { ...ALL, limit: PAGE });
      expect(node.requests.splice(0)).to.have.length(2);
      limitReplies(PAGE);
      expect((await kv('Range', { ...ALL, limit: 3 * PAGE })).kvs).to.have.length(PAGE);
      expect(node.requests).to.have.length(2);
    });

    it('a range is read in one request if paging meets a compaction or the rate limit', async () => {
      for (const code of ['COMPACTED', 'LIMIT_REACHED'] as const) {
        node.on('range', rejection(code), page('ab'));
        expect(keysOf(await kv('Range', ALL))).to.equal('ab');
        expect(node.requests.at(-1)).to.deep.equal({ op: 'range', key: 'a', to: 'z' });
      }
      node.on('range', rejection('DENIED'), page('ab'));
      expect(await kv('Range', ALL)).to.include('permission denied');
    });

    it('a reply above the maximum size is truncated to at least one key, or rejected without a limit', async () => {
      node.on('range', page('abcd'));
      limitReplies(4);
      expect(await kv('Range', ALL)).to.include({ more: false });
      for (const [entries, keys] of [
        [2, 'ab'],
        [0.5, 'a'],
      ] as const) {
        limitReplies(entries);
        const reply = await kv('Range', { ...ALL, limit: 9 });
        expect([keysOf(reply), reply.more]).to.deep.equal([keys, true]);
        expect(await kv('Range', ALL)).to.include('read it in pages');
      }
    });

    it('a sorted range is sorted across pages, and has the header and count of the first', async () => {
      for (const [limit, keys, more] of [
        [0, 'abcd', false],
        [4, 'abcd', false],
        [3, 'abc', true],
        [PAGE, 'abcd', false],
      ] as const) {
        node.on('range', page('db', { more: true, count: 4 }), page('ca', { rev: 9 }));
        const reply = await kv('Range', { ...BY_MOD, limit });
        expect(keysOf(reply)).to.equal(keys);
        expect(reply).to.deep.include({ header: HEADER, count: 4, more });
      }
    });

    it('a keys-only range fetches values only to sort by them, and never returns them', async () => {
      node.on('range', page('', { entries: [entryOf('a', { value: '2' }), entryOf('b', { value: '1' })] }));
      const valuesOf = async (fields: object) =>
        (await kv('Range', { ...ALL, ...fields })).kvs.map(({ key, value }: Any) => key + value);
      expect(await valuesOf({ sortTarget: 4, keysOnly: true })).to.deep.equal(['b', 'a']);
      expect(await valuesOf({ sortTarget: 4 })).to.deep.equal(['b1', 'a2']);
      await valuesOf({ sortTarget: 3, keysOnly: true });
      expect(node.requests.map(({ only }) => only)).to.deep.equal([undefined, undefined, 'keys']);
    });

    it('the node sorts a range whose keys would exceed the maximum reply size here', async () => {
      const sortersOf = async (entries: number, limit: number) => {
        limitReplies(entries);
        node.on('range', page('ab', { more: true }), page('c'));
        await kv('Range', { ...BY_MOD, limit });
        return node.requests
          .splice(0)
          .map(({ by }) => by ?? '-')
          .join(' ');
      };
      expect(await sortersOf(3, 0)).to.equal('- -');
      expect(await sortersOf(1, 0)).to.equal('- mod');
      expect(await sortersOf(1, 1)).to.equal('- -');
      expect(await sortersOf(1, PAGE)).to.equal('- - mod');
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

    it('the reads of a transaction share one maximum reply size', async () => {
      const success = [get('a'), { requestRange: ALL }, { requestRange: BY_MOD }];
      limitReplies(5);
      expect(await kv('Txn', { success })).to.include({ succeeded: true });
      limitReplies(4.9);
      expect(await kv('Txn', { success })).to.include('read them separately');
    });

    it('a transaction bypasses the log only if it just reads, and its reads see one revision', async () => {
      const compare = [{ key: 'a' }];
      const gets = (length: number) => Array(length).fill(get('a'));
      expect(await opsOf({ success: [get('a'), { requestRange: ALL }] })).to.equal('get range');
      expect(await opsOf({ success: gets(128) })).to.not.include('txn');
      expect(
        await opsOf({ compare: Array(128).fill(compare[0]), success: gets(128), failure: [get('b')] }),
      ).to.equal('get get');
      for (const txn of [
        {},
        { success: [get('a'), put('b')] },
        { success: [get('a')], failure: [get('b')] },
        { compare, success: [put('a')] },
        { compare, failure: [{ requestRange: ALL }] },
        { compare: [...compare, ALL] },
      ])
        expect(await opsOf(txn)).to.equal('txn');
      for (const txn of [
        { success: gets(129) },
        { compare, failure: gets(129) },
        { compare: Array(129).fill(compare[0]) },
      ])
        expect(await opsOf(txn)).to.include('too many operations');
      node.on('get', ({ key }: Any) => entryOf(key, { rev: key === 'a' ? 7 : 8 }));
      expect(await opsOf({ success: [get('a'), get('b')] })).to.equal('get get txn');
      expect(await opsOf({ compare, success: [get('b')] })).to.equal('get get txn');
    });

    it('compares and gets take the branch that all conditions select, up to 1 MiB of data', async () => {
      node.on('get', ({ key }: Any) => entryOf(key, key === 'x' ? { value: null } : {}));
      const branches = { success: [get('a'), get('x')], failure: [] };
      const [isTrue, isFalse] = [
        { key: 'a', version: 1 },
        { key: 'b', version: 2 },
      ];
      expect(
        (await kv('Txn', { compare: [isTrue], ...branches })).responses.map(
          ({ responseRange }: Any) => responseRange.count,
        ),
      ).to.deep.equal([1, undefined]);
      expect(node.calls.map(({ skipsRateLimit }) => skipsRateLimit)).to.deep.equal([undefined, true]);
      expect(await kv('Txn', { compare: [isTrue, isFalse], ...branches })).to.deep.equal({
        header: HEADER,
        succeeded: false,
        responses: [],
      });
      for (const [extra, ops] of [
        [0, 'get'],
        [1, 'get txn'],
      ] as const) {
        node.on('get', entryOf('a', { value: 'x'.repeat(1_048_576 - 65 + extra) }));
        expect(await opsOf({ compare: [isTrue] })).to.equal(ops);
      }
    });

    describe('a transaction with a range at a past revision', () => {
      const past = get('p', { revision: 5, serializable: true });
      const NO_OP = JSON.parse('{"op":"txn","then":[]}');
      const taken = (succeeded: boolean, fields = {}) => ({ succeeded, results: [{}, {}], ...fields });

      it('the range is read beforehand, linearizably, and an error other than its revision fails the call', async () => {
        expect(await opsOf({ success: [put('a'), past] })).to.equal('range txn');
        expect(node.requests[0]).to.not.have.property('read');
        node.on('range', rejection('DENIED'));
        expect(await opsOf({ failure: [put('a'), past] })).to.include('permission denied');
      });

      it('an unavailable revision rolls back the writes of its branch, which a second request identifies', async () => {
        node.on('range', rejection('COMPACTED')).on('txn', rejection('CONFLICT'), taken(true));
        const nested = { requestTxn: { compare: [{ key: 'n' }], success: [put('b')] } };
        const txn = {
          compare: [{ key: 'c' }],
          success: [past, get('g'), { requestDeleteRange: { key: 'a' } }],
          failure: [nested],
        };
        expect(await opsOf(txn)).to.equal(COMPACTED);
        const [write, probe] = node.sent('txn');
        expect(write.then[0]).to.deep.equal({
          op: 'remove',
          key: 'a',
          if: [{ key: 'a', absent: true, exists: true }],
        });
        expect([probe.if, probe.then]).to.deep.equal([write.if, [NO_OP, NO_OP, NO_OP]]);
        expect([probe.else[0].if, probe.else[0].then]).to.deep.equal([write.else[0].if, [NO_OP]]);
      });

      it('only a rollback leads to a second request', async () => {
        node.on('txn', rejection('CONFLICT'), taken(true));
        expect(await opsOf({ success: [put('a'), past] })).to.equal('ABORTED: why');
        node.on('range', rejection('COMPACTED')).on('txn', rejection('BUSY'), taken(true));
        expect(await opsOf({ success: [put('a'), past] })).to.include('too many requests');
      });

      it('it is repeated if its future revision has arrived meanwhile, without reading the others again', async () => {
        const txn = { success: [get('q', { revision: 2 }), past], failure: [get('a')] };
        node.on('range', page('q'), rejection('FUTURE_REV'), page('p')).on('txn', taken(true, { rev: 5 }));
        expect(await opsOf(txn)).to.equal('range range txn range txn');
        expect(node.sent('txn')[0].then).to.deep.equal([NO_OP, NO_OP]);
        node.on('range', page('q'), rejection('FUTURE_REV'), page('p')).on('txn', taken(true, { rev: 4 }));
        expect(await opsOf(txn)).to.include('future revision');
      });

      it('it is given up after eight rollbacks whose branch is no longer taken', async () => {
        node.on('range', rejection('COMPACTED'));
        node.on('txn', ({ then }: Any) => (then[0].op === 'set' ? rejection('CONFLICT') : taken(false)));
        expect(await opsOf({ success: [put('a'), past] })).to.include('its comparisons kept changing');
        expect(node.sent('txn').filter(({ then }) => then[0].op === 'set')).to.have.length(8);
      });
    });
  }),
);
