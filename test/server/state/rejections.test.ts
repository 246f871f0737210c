import { expect } from 'chai';
import type { Command } from '../../../server/state/command-levels.ts';
import { apply } from '../../../server/state/commands.ts';
import { Store } from '../../../server/state/store.ts';
import { FEATURE_LEVEL } from '../../../src/wire/feature-levels.ts';
import { REJECTION_MESSAGES } from '../../../src/wire/rejection-messages.ts';
import type { Outcome } from '../../../src/wire/reply.ts';
import { long } from '../../shared/long.ts';
import { failingWrites } from './failing-writes.ts';
import { reload } from './reload.ts';

/** The hash that version 0.3.0 computes for `failingWrites(6)`. */
const RELEASED_HASH = 'a15f7593ad7832a6-522';

function run(level: number): { store: Store; errors: Record<string, unknown>[] } {
  const store = new Store();
  const replies = failingWrites(level).map(command => apply(store, command));
  return { store, errors: replies.flatMap(reply => (reply.ok ? [] : [reply.error])) };
}

function withOtherWording<Result>(action: () => Result): Result {
  const original = { ...REJECTION_MESSAGES };
  Object.assign(
    REJECTION_MESSAGES,
    Object.fromEntries(Object.keys(REJECTION_MESSAGES).map(reason => [reason, () => 'reworded'])),
  );
  try {
    return action();
  } finally {
    Object.assign(REJECTION_MESSAGES, original);
  }
}

function messageOf(reply: Outcome): string {
  return reply.ok ? '' : reply.error.message;
}

describe('the errors of the state machine', function () {
  this.timeout(120_000);

  long.it(
    'below feature level 7, the state hash matches version 0.3.0, however error messages are worded',
    () => {
      expect(withOtherWording(() => run(6)).store.hash).to.equal(RELEASED_HASH);
    },
  );

  long.it(
    'from feature level 7 on, rewording error messages changes the replies but not the state hash',
    () => {
      const baseline = run(FEATURE_LEVEL.errorCodes);
      const reworded = withOtherWording(() => run(FEATURE_LEVEL.errorCodes));
      expect(new Set(reworded.errors.map(({ message }) => message))).to.deep.equal(new Set(['reworded']));
      expect(reworded.store.hash).to.equal(baseline.store.hash);
      expect(withOtherWording(() => reload(baseline.store)).hash).to.equal(baseline.store.hash);
    },
  );

  long.it('feature level 7 changes no error code or error field', () => {
    const fieldsAt = (level: number) =>
      run(level).errors.map(({ message, ...fields }) => JSON.stringify(fields));
    expect(fieldsAt(FEATURE_LEVEL.errorCodes)).to.have.length(44).and.to.deep.equal(fieldsAt(6));
  });

  it('a retry gets the reply of its first attempt, even after an upgrade and a snapshot', () => {
    const store = new Store();
    const write: Command = { op: 'set', key: '/a', value: '', if: [{ mod: 7 }] };
    const [before, after] = [1, 2].map(seq => ({ ...write, session: 1, seq })) as [Command, Command];
    const current = 'condition failed: /a has mod revision 0, expected 7';
    const legacy = '/a is at 0, not 7; read it again and decide anew';
    apply(store, { op: 'session' });
    expect(messageOf(apply(store, write)), 'without a session').to.equal(current);
    const first = apply(store, before);
    apply(store, { op: 'upgrade', level: FEATURE_LEVEL.errorCodes, version: '' });
    const second = apply(store, after);
    expect([first, second].map(messageOf)).to.deep.equal([legacy, current]);
    apply(store, { op: 'set', key: '/a', value: 'changed' });
    const loaded = reload(store);
    expect([apply(loaded, before), apply(loaded, after)]).to.deep.equal([first, second]);
    expect(messageOf(withOtherWording(() => apply(loaded, after)))).to.equal('reworded');
    expect(loaded.hash).to.equal(store.hash);
  });
});
