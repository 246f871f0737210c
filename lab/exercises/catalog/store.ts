import type { Exercise, TestSelection } from '../exercise.ts';

const SMALL_CLIENT_CONFORMANCE: TestSelection = {
  file: 'stages/1-client/small-client',
  titles: ['follows the protocol with the small server'],
};

/** Stages 0 to 3: a server, its client, replication without a log, and protobuf messages. */
export const STORE_EXERCISES: readonly Exercise[] = [
  {
    name: '0/get',
    kind: 'write the rule',
    title: 'reply to `get` in the key-value server',
    paper: '§2, "state machine"; the reply is described in PROTOCOL.md, "Keys"',
    story:
      'A client sends {"op":"get","key":"/app/db"}. The reply has the value, and three numbers that describe when the key was written. The small servers of all later stages answer their reads with this same code.',
    file: 'src/kv/operations.ts',
    rule: 'the reply has the revision of the store, the key, its value, and its `create`, `mod` and `version`. For a key that does not exist, the value is null and the three numbers are 0.',
    code: `      const { value, create, mod, version } = keys.get(request.key) ?? ABSENT_ENTRY;
      return { ok: true, rev: keys.rev, key: request.key, value, create, mod, version };`,
    stub: '      return { ok: true, rev: keys.rev, key: request.key, ...ABSENT_ENTRY };',
    tests: [SMALL_CLIENT_CONFORMANCE],
    hints: [
      '`keys.get` returns the entry of a key, or undefined.',
      'An entry has `value`, `create`, `mod` and `version`. `ABSENT_ENTRY` has the fields of a key that does not exist.',
      'Start from the entry, or from `ABSENT_ENTRY` if there is none, and add the fields that every reply has.',
    ],
    production:
      'The production code lists each field explicitly. An entry can therefore gain a field that clients must not see, and all replies have the same hidden class in V8, which is faster. `rev` is the revision of the whole store, so a client can tell which of two replies is newer.',
  },
  {
    name: '0/compare-and-set',
    kind: 'write the rule',
    title: 'reject a write whose condition does not hold',
    paper: '§8, "linearizable semantics"; conditions are described in PROTOCOL.md, "Keys"',
    story:
      'Two programs read a key at revision 41, and both want to update it. Both send "if":{"mod":41}. The first write succeeds, and moves the key to revision 42. The second must be rejected, or it silently overwrites the first.',
    file: 'src/kv/operations.ts',
    rule: 'write only if all conditions in `request.if` hold. A condition that names no key is about the key of the request. A rejected write gets the error CONFLICT, and changes nothing, not even the revision.',
    code: `      const conflict = checkConditions(keys, request.if, request.key);
      if (conflict) return renderOutcome(conflict);
      const previous =`,
    stub: '      const previous =',
    tests: [SMALL_CLIENT_CONFORMANCE],
    hints: [
      'The conditions are about the store as it is before the write.',
      '`checkConditions` in src/kv/conditions.ts compares them with the store, and returns a rejection for the first that fails.',
      '`renderOutcome` turns a rejection into a reply. `remove` has conditions too.',
    ],
    production:
      'An absent key has `mod` 0, so "if":{"mod":0} creates a key only once. The condition must be checked and the write applied in one step. The leader of stage 2 checks it when the request arrives, but applies the write later, so a second write can pass the same check in between: a lost update. From stage 4 on, every node checks the condition at the same log index, so all nodes reach the same result.',
  },
  {
    name: '1/retry',
    kind: 'write the rule',
    title: 'repeat only a request that has certainly changed nothing',
    paper: '§8: "if the leader crashes after committing the log entry but before responding to the client"',
    story:
      'A connection fails before a request has its reply. The client may send the request again only if the first attempt certainly changed nothing. Your file is never certain, so it gives up even where a retry is safe.',
    file: 'stages/1-client/client.ts',
    rule: 'decide whether this attempt has certainly changed nothing, in which case it is retried. No write may be applied twice, and no request may fail needlessly.',
    code: 'const definite = !wasSent || READ_OPS.has(request.op);',
    stub: 'const definite = false;',
    tests: [{ file: 'stages/1-client/small-client', titles: ['whose reply was lost', 'times out if'] }],
    hints: [
      'A read has no side effects. A write that is sent twice may overwrite what another client wrote in between.',
      'A write cannot have been applied if the connection never opened.',
      '`READ_OPS` lists the reads, and `wasSent` tells how far this attempt got.',
    ],
    production:
      'An error with "definite": false tells the caller that the write may or may not have been applied. From stage 6 on, a client can open a session and give each write a sequence number. The cluster retains the result of each write, so every write can be retried, and this error becomes rare.',
  },
  {
    name: '2/majority',
    kind: 'write the rule',
    title: 'reply once a majority has the write',
    paper: '§2: "as soon as a majority of the cluster has responded"',
    story:
      'The leader of stage 2 sends each write to its followers, and waits for their acknowledgements. If it waited for all of them, one failed node would block every write. If it waited for none, the write could be lost with the leader.',
    file: 'stages/2-naive-replication/naive-replication.ts',
    rule: 'reply as soon as the write has reached a majority of the cluster, and no sooner. `proposal.written` has the followers that have acknowledged it. The leader applies it when it replies.',
    code: 'if (proposal.written.size + 1 >= majority) {',
    stub: 'if (proposal.written.size === this.#followers.length) {',
    tests: [{ file: 'stages/2-naive-replication/majority' }],
    hints: [
      '`majority` is computed above: 3 of 5 nodes, and also 3 of 4.',
      'Two followers and the leader make three of five nodes.',
      'The leader counts towards the majority, but it is not in `written`.',
    ],
    production:
      'Any two majorities of the same nodes overlap. All of Raft rests on this fact: a new leader needs the votes of a majority, so each acknowledged write is on at least one of its voters. Stage 2 does not use that fact, so it can still lose data. From stage 4 on, the leader counts acknowledgements in the same way, but for log entries.',
  },
  {
    name: '3/varint',
    kind: 'write the rule',
    title: 'decode a protobuf varint',
    paper: 'not covered; see "Base 128 Varints" at https://protobuf.dev/programming-guides/encoding',
    story:
      'Between nodes, each part of a message is prefixed with its length. Most lengths are small, so protobuf encodes an integer in as few bytes as it needs. Your file reads only the first byte, so it misreads any message of 128 bytes or more.',
    file: 'stages/3-protobuf/decode.ts',
    rule: 'decode the varint that begins at `from`, as the protobuf encoding guide defines it. It may have up to 32 bits, and is never negative. Return the number, and the offset after its last byte.',
    code: `  let value = 0;
  for (let offset = from, scale = 1; ; offset += 1, scale *= 128) {
    const byte = bytes[offset] ?? 0;
    value += (byte & 0x7f) * scale;
    if (byte < 0x80) return [value, offset + 1];
  }`,
    stub: '  return [bytes[from] ?? 0, from + 1];',
    tests: [{ file: 'stages/3-protobuf/decode' }],
    hints: [
      'Each byte holds 7 bits of the number, least significant first. If its high bit is set, another byte follows.',
      'The bytes 0xAC 0x02 encode 300: 0x2C (44) plus 2 × 128.',
      'Each byte weighs 128 times as much as the previous one. The bitwise operators of JavaScript work on signed 32-bit integers.',
    ],
    production:
      'The production code multiplies instead of shifting: in JavaScript, `<<` returns a signed 32-bit integer, so a length beyond 2 GiB would be negative. Small numbers are common, and take one byte. That accounts for most of the space that protobuf saves, apart from omitting field names.',
  },
  {
    name: '3/utf-8',
    kind: 'write the rule',
    title: 'reject strings that are not valid UTF-8',
    paper: 'not covered; see stages/3-protobuf/README.md, "What proto3 cannot express"',
    story:
      'A program writes two keys that are not valid UTF-8. Protobuf decoders silently replace invalid bytes with the replacement character, so both keys decode to the same string. The second write overwrites the first, and nobody gets an error.',
    file: 'stages/3-protobuf/decode.ts',
    rule: '`content` has the bytes of `field`. If decoding would alter a string, throw an error whose message has the name of the field.',
    code: `  if (field.type === 'string' && !isUtf8(content)) throw new Error(\`"\${field.name}" is not UTF-8\`);`,
    stub: '',
    tests: [{ file: 'stages/3-protobuf/decode' }],
    hints: [
      'Node.js can validate UTF-8: the file imports `isUtf8`.',
      'A nested message may have any bytes, such as those of a varint.',
      'Check `field.type` first. The name is `field.name`.',
    ],
    production:
      'The bytes are validated before they are decoded, since decoding destroys the evidence. The same pass rejects fields that this version does not know. A decoder would skip them, but one of them may be a condition that a newer client relies on.',
  },
];
