import { expect } from 'chai';
import { type RequestHandle, runScenario, ScenarioDriver } from '../../sim/scenarios/scenario-driver.ts';
import type { Failure } from '../../src/wire/errors.ts';
import { long } from '../shared/long.ts';

const MIB = 1_048_576;
/** The limit on a leader's uncommitted bytes. */
const MAX_BUFFERED_BYTES = 64 * MIB;
const VALUE = 'x'.repeat(500_000);

function errorOf({ outcome }: RequestHandle): Failure | undefined {
  return outcome?.ok === false ? outcome.error : undefined;
}

describe('a leader that cannot commit', () => {
  long.it(
    'a leader that cannot commit limits its uncommitted bytes, replies BUSY beyond the limit, and recovers',
    function () {
      this.timeout(300_000);
      const driver = new ScenarioDriver({ size: 3, segmentBytes: MIB });
      const violation = runScenario(driver, () => {
        const leader = driver.node(1);
        driver.start();
        driver.establishLeader(leader);
        driver.elapse(300);
        for (const follower of driver.nodes.slice(1)) follower.disk.stalls = () => true;
        const writes: RequestHandle[] = [];
        const hasRejectedWrite = () => writes.some(write => write.outcome !== undefined);
        while (!hasRejectedWrite() && writes.length < 200) {
          writes.push(driver.set(leader, `/${writes.length}`, VALUE));
          driver.elapse(1);
        }
        const pending = writes.filter(({ outcome }) => outcome === undefined);
        expect(pending.length * VALUE.length).to.be.within(
          MAX_BUFFERED_BYTES - 3 * VALUE.length,
          MAX_BUFFERED_BYTES,
        );
        const rejected = driver.set(leader, '/more', VALUE);
        const small = driver.set(leader, '/small', 'x'.repeat(1_000));
        driver.elapse(1);
        expect(errorOf(rejected)).to.include({ code: 'BUSY', definite: true, retry: true });
        expect(small.outcome, 'a write that still fits is accepted').to.equal(undefined);
        for (const follower of driver.nodes.slice(1)) follower.disk.unstall();
        for (const write of [...pending, small]) driver.expectOk(write, 'an accepted write');
        driver.expectOk(driver.set(leader, '/more', VALUE), 'a write that was rejected before');
        driver.recover();
      });
      expect(violation?.message).to.equal(undefined);
    },
  );
});
