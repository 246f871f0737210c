import { expect } from 'chai';
import { encodeReplyLine } from '../../../server/api/reply-line.ts';
import { get } from '../../../src/kv/replies.ts';
import { failure } from '../../../src/wire/errors.ts';
import { failed } from '../../../src/wire/reply.ts';

describe('the reply line for a get', () => {
  it('it is the JSON of the reply, whatever its fields and characters', () => {
    const entry = { value: 'a"\\\n€\ud800', create: 1, mod: 2 ** 40, version: 3 };
    const replies = [undefined, entry, { ...entry, value: '' }, { ...entry, lease: 4 }].map(stored =>
      get({ rev: 5, get: () => stored } as never, '/"é'),
    );
    const localReplies = replies.map(reply => ({ ...reply, local: true }));
    for (const outcome of [...replies, ...localReplies, failed(failure('BUSY', 'try again'))])
      for (const id of [undefined, 0, 'a"'])
        expect(encodeReplyLine(id, outcome, 'get')).to.equal(JSON.stringify({ id, ...outcome }));
  });
});
