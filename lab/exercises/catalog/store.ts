import type { Exercise } from '../exercise.ts';

/** Stages 0 to 3: a server, its client, replication without a log, and protobuf messages. */
export const STORE_EXERCISES: readonly Exercise[] = [
  {
    name: '0/get',
    kind: 'write the rule',
    title: 'answer `get` in the key-value server',
    paper: '§2, "state machine"; the reply is described in PROTOCOL.md, "Keys"',
    story:
      'A client sends {"op":"get","key":"/app/db"}. The reply has the value, and three numbers that say when the key was written. Every later stage applies its log to this same store, so this is where each read of raftline ends.',
    file: 'src/kv/replies.ts',
    rule: 'the reply has the revision of the store, the key, its value, and its `create`, `mod` and `version`. For a key that does not exist, the value is null and the three numbers are 0. If the key has a lease, the reply has that, too.',
    code: `  const entry = store.get(key);
  const { value, create, mod, version } = entry ?? ABSENT_ENTRY;
  const { rev } = store;
  if (entry?.lease === undefined) return { ok: true, rev, key, value, create, mod, version };
  return { ok: true, rev, key, value, create, mod, version, lease: entry.lease };`,
    stub: '  return { ok: true, rev: store.rev, key, ...ABSENT_ENTRY };',
    tests: [{ file: 'stages/0-kv/store', titles: ['behaves like a plain map'] }],
    hints: [
      '`store.get(key)` returns the entry of a key, or undefined.',
      'An entry has `value`, `create`, `mod`, `version`, and perhaps `lease`. `ABSENT_ENTRY` above has the fields of a key that does not exist.',
      'Start from the entry, or from `ABSENT_ENTRY` if there is none, and add the fields that every reply has.',
    ],
    production:
      'Production names each field. So an entry can get a field that clients must not see, and V8 makes all replies of one shape, which is faster. `rev` is the revision of the whole store, so a client can compare two replies and knows which is newer.',
  },
  {
    name: '0/compare-and-set',
    kind: 'write the rule',
    title: 'reject a write whose condition does not hold',
    paper: '§8, "linearizable semantics"; conditions are described in PROTOCOL.md, "Keys"',
    story:
      'Two programs read a key at revision 41, and both want to change it. Both send "if":{"mod":41}. The first one succeeds, and the key is at 42 from then on. The second one has to be rejected, or the first change is lost and nobody notices.',
    file: 'src/kv/conditions.ts',
    rule: 'a writer may name the revision at which it has read the key, in `condition.mod`. It must not overwrite a key that is in any other state. A test that fails returns its name, here "mod".',
    code: "  if (condition.mod !== undefined && !comparisonHolds(mod - condition.mod, comparison)) return 'mod';",
    stub: '',
    tests: [{ file: 'stages/0-kv/store', titles: ['behaves like a plain map'] }],
    hints: [
      'Every write gives the key a new `mod`. So a key with the same `mod` was not written since.',
      'Look at the other conditions below. Whatever is returned makes the write fail.',
      '0 is a revision too: that of an absent key. Only undefined means that the writer has named none.',
    ],
    production:
      'An absent key has `mod` 0, so "if":{"mod":0} creates a key once. With `comparison`, a transaction can also ask for a lower or a higher number. The condition is checked where the change is applied, and in the same step. In stage 2 the leader checks it when the request arrives, and applies the change later. Between the two, another change can pass the same check: that is the lost update of stage 2. From stage 4 on, every node checks the condition at the same entry of the log, so all of them decide alike.',
  },
  {
    name: '1/send-again',
    kind: 'write the rule',
    title: 'retry only idempotent requests',
    paper: '§8: "if the leader crashes after committing the log entry but before responding to the client"',
    story:
      'A connection breaks, and some requests have no answer yet. Perhaps the node has carried them out, and perhaps not: from here both cases look the same. Your file gives up all of them, even those that could simply be sent again.',
    file: 'client/exchange.ts',
    rule: 'decide what becomes of each call that has no reply. Calls in `this.#outbox` are sent on the next connection. No write may be applied twice, no call may be left waiting, and none may fail needlessly.',
    code: `      if (call.isRepeatable) this.#outbox.push(call);
      else call.fail(outcomeUnknownError(call, link.name, reason));`,
    stub: '      call.fail(outcomeUnknownError(call, link.name, reason));',
    tests: [
      {
        file: 'client/failures',
        titles: ['a read is retried when', 'that was sent is not retried', 'transfer-leader is not retried'],
      },
    ],
    hints: [
      'A read changes nothing. A change that is sent twice may undo what somebody else has written in between.',
      'A call knows its own nature: look at its getters in client/call.ts.',
      '`call.isRepeatable` is true for reads, and for changes that the cluster can recognise when they come again.',
    ],
    production:
      'An error with "definite": false is the honest answer: it may or may not have happened. From stage 6 on a client can open a session and number its changes. The cluster remembers the result of each number, so every change is repeatable, and this error becomes rare.',
  },
  {
    name: '2/majority',
    kind: 'write the rule',
    title: 'answer when most nodes have the change',
    paper: '§2: "as soon as a majority of the cluster has responded"',
    story:
      'The leader of stage 2 sends each change to its followers, and waits until they have written it. If it waited for all of them, one dead node would stop everything. If it waited for none, the change could be lost with the leader.',
    file: 'stages/2-naive-replication/naive-replication.ts',
    rule: 'reply as soon as the write has reached a majority of the cluster, and no sooner. `proposal.written` has the followers that have written it. The leader writes it when it replies.',
    code: 'if (proposal.written.size + 1 >= majority) {',
    stub: 'if (proposal.written.size === this.#followers.length) {',
    tests: [{ file: 'stages/2-naive-replication/majority' }],
    hints: [
      '`majority` is computed above: 3 of 5 nodes, and also 3 of 4.',
      'Two followers and the leader are three of five nodes.',
      'The leader is one of the majority, but it is not in `written`.',
    ],
    production:
      'Two majorities of the same nodes always share a node. All of Raft rests on this sentence: a new leader needs the votes of a majority, so one of its voters has every change that was ever acknowledged. Stage 2 makes no use of it, and so it still loses data. From stage 4 on, the leader counts in the same way, but it counts entries of a log.',
  },
  {
    name: '3/varint',
    kind: 'write the rule',
    title: 'read a number as protobuf writes it',
    paper: 'nothing; see "Base 128 Varints" at https://protobuf.dev/programming-guides/encoding',
    story:
      'Between nodes, each part of a message begins with its length. Most lengths are small, and some are not. So protobuf gives a number as many bytes as it needs. Your file reads only the first of them, and a message of 128 bytes or more falls to pieces.',
    file: 'src/wire/grpc.ts',
    rule: 'decode the varint that begins at `from`, as the protobuf encoding guide defines it. It may have up to 32 bits, and is never negative. Return the number, and the offset after its last byte.',
    code: `  let value = 0;
  for (let offset = from, scale = 1; ; offset += 1, scale *= 128) {
    const byte = bytes[offset] ?? 0;
    value += (byte & 0x7f) * scale;
    if (byte < 0x80) return [value, offset + 1];
  }`,
    stub: '  return [bytes[from] ?? 0, from + 1];',
    tests: [{ file: 'stages/3-protobuf/peer-messages' }],
    hints: [
      'Each byte has 7 bits of the number, the lowest bits first. If its highest bit is set, another byte follows.',
      'The bytes 0xAC 0x02 are the number 300: 0x2C (44) and 2 × 128.',
      'Each byte counts 128 times as much as the one before it. The bit operators of JavaScript work on signed numbers of 32 bits.',
    ],
    production:
      'It multiplies, and does not shift: in JavaScript, `<<` makes numbers of 32 bits with a sign, so a length beyond 2 GiB would be negative. Small numbers are frequent, and take one byte. That is most of what protobuf saves, beside the names of the fields.',
  },
  {
    name: '3/utf-8',
    kind: 'write the rule',
    title: 'keep keys apart that a decoder would mix up',
    paper: 'nothing; see stages/3-protobuf/README.md, "What proto3 cannot express"',
    story:
      'A program writes two keys whose bytes are not valid text. Protobuf decoders repair such bytes silently, and put the same replacement character in their place. So the two keys become one, and the second write replaces the first. Nobody gets an error.',
    file: 'src/wire/grpc.ts',
    rule: '`content` has the bytes of `field`. Reject the request if decoding would alter a string. The error has the code BAD_ENCODING, and its detail "field" is the JSON name of the field.',
    code: `        if (field.type === 'string' && !isUtf8(content)) {
          rejectRequest('BAD_ENCODING', \`"\${field.jsonName}" is not UTF-8\`, { field: field.jsonName });
        }`,
    stub: '',
    tests: [{ file: 'src/api/grpc/services', titles: ['text that is not UTF-8', 'no valid message'] }],
    hints: [
      'Node.js can tell whether bytes are valid: the first line of the file imports `isUtf8`.',
      'A field of the type `bytes` may have any content, and so may a message.',
      'Check `field.type` first. The third argument of `rejectRequest` has the details of the error.',
    ],
    production:
      'The bytes are checked before they are decoded, because afterwards it is too late. The same check finds fields that this version does not know. A decoder skips them, but one may be a condition on which a newer client relies.',
  },
];
