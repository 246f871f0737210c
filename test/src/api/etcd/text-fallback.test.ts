import { expect } from 'chai';
import { sendWithTextFallback } from '../../../../src/api/etcd/text-fallback.ts';
import { encodeBinaryValue } from '../../../../src/wire/binary-value.ts';
import { simulated } from '../../../shared/simulated.ts';
import { type Any, outcomeOf, RecordingCall, rejection, ScriptedNode } from './scripted-node.ts';

/** The request that follows a rejection, if there is one. */
async function repeated(request: Any, error = rejection('CHANGE_IN_PROGRESS', { level: 8 })): Promise<Any> {
  const node = new ScriptedNode().on(request.op, error, {});
  await outcomeOf(sendWithTextFallback(node, request, new RecordingCall()));
  return node.requests[1];
}

describe(
  'an etcd write below the feature level of binary keys',
  simulated(() => {
    it('it is repeated only if it was rejected for that level', async () => {
      for (const error of [rejection('CHANGE_IN_PROGRESS', { level: 7 }), rejection('BUSY', { level: 8 })])
        expect(await repeated({ op: 'remove', key: 'a' }, error)).to.equal(undefined);
    });

    it('the bounds of its ranges become the next text, in both branches', async () => {
      const unchanged = [
        { op: 'set', key: 'a', value: '' },
        { op: 'remove', key: 'a\udcff' },
      ];
      const then = [
        { op: 'remove', key: 'a', to: 'a\udcff' },
        { op: 'remove', key: '\udcff', to: '' },
        ...unchanged,
      ];
      const otherwise = [{ op: 'range', key: 'a\udcff', to: '\udcff', bytes: true }];
      expect(await repeated({ op: 'txn', then, else: otherwise })).to.deep.equal({
        op: 'txn',
        then: [{ op: 'remove', key: 'a', to: 'b' }, { op: 'remove', key: '\0', to: '\0' }, ...unchanged],
        else: [{ op: 'range', key: 'b', to: '' }],
      });
    });

    it('text is compared as text, and a comparison with a negative lease id is constant', async () => {
      const binary = encodeBinaryValue(Buffer.of(0xff));
      const always = { is: '<', version: Number.MAX_SAFE_INTEGER };
      const never = { is: '<', version: 0 };
      for (const [condition, expected = condition] of [
        [
          { is: '<', value: 'v', bytes: true },
          { is: '<', value: 'v' },
        ],
        [{ is: '<', value: binary, bytes: true }],
        [{ is: '=', lease: 0 }],
        [{ is: '>', lease: -1 }, always],
        [{ is: '!=', lease: -1 }, always],
        [{ is: '=', lease: -1 }, never],
        [{ is: '<', lease: -1 }, never],
      ])
        expect((await repeated({ op: 'txn', if: [{ key: 'a', ...condition }], then: [] })).if).to.deep.equal([
          { key: 'a', ...expected },
        ]);
    });
  }),
);
