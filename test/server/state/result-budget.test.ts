import { expect } from 'chai';
import type { Command } from '../../../server/state/command-levels.ts';
import { apply } from '../../../server/state/commands.ts';
import { Store } from '../../../server/state/store.ts';
import { Model } from '../../../sim/model/model.ts';
import type { KeyOp } from '../../../src/wire/key-ops.ts';
import { long } from '../../shared/long.ts';

/** Applies a command to a store with a large value at `large`, and to the model. Returns the error code of both. */
function codeOf(command: Command): string | undefined {
  const [store, model] = [new Store(), new Model()];
  const setup: Command[] = [
    { op: 'upgrade', level: 8, version: '1.0.0' },
    { op: 'set', key: 'large', value: 'x'.repeat(1_500_000), large: true },
    { op: 'set', key: 'ordinary', value: 'x'.repeat(600_000) },
  ];
  for (const step of setup) {
    apply(store, step);
    model.apply(step);
  }
  const { rev } = store;
  const outcome = apply(store, command);
  const code = outcome.ok ? undefined : outcome.error.code;
  expect(model.apply(command).reply.code, 'the model').to.equal(code);
  if (code !== undefined) expect(store.rev).to.equal(rev);
  return code;
}

const txn = (...then: KeyOp[]) => ({ op: 'txn', then }) as const;
const read = (key: string) => ({ op: 'range', key }) as const;

describe('the size limit for the results of a write', () => {
  it('one large value does not count, so that a transaction can read it', () => {
    expect(codeOf(txn(read('ordinary'), txn({ op: 'get', key: 'large' })))).to.equal(undefined);
    expect(codeOf(txn(read('large'), read('large')))).to.equal('TOO_LARGE');
    expect(codeOf(txn(read('ordinary'), read('ordinary')))).to.equal('TOO_LARGE');
  });

  long.it('a ticket raises the limit to 144 MiB, above which nothing is written', () => {
    const reads = (count: number) =>
      txn({ op: 'set', key: 'k', value: '' }, ...Array(count).fill(read('large')));
    expect(codeOf({ ...reads(100), ticket: '' })).to.equal(undefined);
    expect(codeOf({ ...reads(101), ticket: '' })).to.equal('TOO_LARGE');
    const removal = { op: 'remove', key: 'a', to: 'z', prev: true } as const;
    expect(codeOf(removal)).to.equal('TOO_LARGE');
    expect(codeOf({ ...removal, ticket: '' })).to.equal(undefined);
  });
});
