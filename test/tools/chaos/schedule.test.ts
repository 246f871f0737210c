import { expect } from 'chai';
import { LEADER } from '../../../tools/chaos/faults/plan.ts';
import { FAULTS, kindsFor } from '../../../tools/chaos/faults.ts';
import { ContendedKeys, MAX_OPEN_OPERATIONS } from '../../../tools/chaos/keys.ts';
import { drawSchedule } from '../../../tools/chaos/schedule.ts';
import { Random } from '../../../tools/shared/random.ts';
import { long, slow } from '../../shared/long.ts';

const IDS = ['n1', 'n2', 'n3', 'n4', 'n5'];

describe('the fault schedule of a chaos run', () => {
  const kinds = kindsFor(6, IDS.length);
  const draw = (seed: number) => drawSchedule({ seed, length: 600_000, ids: IDS, kinds });

  it('equal seeds give equal schedules', () => {
    expect(draw(1)).to.deep.equal(draw(1));
    expect(draw(1)).to.not.deep.equal(draw(2));
  });

  it('every kind of fault occurs once before any is repeated', () => {
    const drawnKinds = draw(3)
      .flatMap(({ faults }) => faults)
      .map(({ kind }) => kind);
    for (let from = 0; from + kinds.length <= drawnKinds.length; from += kinds.length) {
      expect(new Set(drawnKinds.slice(from, from + kinds.length)).size).to.equal(kinds.length);
    }
    expect(drawnKinds.length).to.be.greaterThan(2 * kinds.length);
  });

  it('some partitions cut off the current leader, and others a random node', () => {
    const cuts = draw(5)
      .flatMap(({ faults }) => faults)
      .filter(({ kind }) => kind === 'partition' || kind === 'deaf' || kind === 'mute');
    const withLeader = cuts.filter(({ swapLeaderWith }) => swapLeaderWith !== undefined);
    expect(withLeader.length).to.be.within(1, cuts.length - 1);
    for (const { links = [], swapLeaderWith } of withLeader) expect(links.flat()).to.include(swapLeaderWith);
  });

  long.it('a schedule names only existing nodes', () => {
    for (let nodes = 1; nodes <= 6; nodes += 1) {
      const ids = IDS.concat('n6').slice(0, nodes);
      for (let seed = 0; seed < 20; seed += 1) {
        const schedule = drawSchedule({ seed, length: 200_000, ids, kinds: kindsFor(8, nodes) });
        const targets = schedule.flatMap(({ faults }) =>
          faults.flatMap(({ on = [], links = [], swapLeaderWith = [] }) =>
            [on, links, swapLeaderWith].flat(2),
          ),
        );
        expect([...ids, LEADER]).to.include.members([...new Set(targets)]);
      }
    }
  });

  slow.it('a membership change leaves an odd number of voters, at least three', () => {
    for (const ids of [IDS.slice(0, 3), IDS.slice(0, 4), IDS]) {
      for (let seed = 0; seed < 100; seed += 1) {
        const { on = [] } = FAULTS['change-members'].draw(new Random(seed), ids);
        expect(new Set(on).size).to.equal(on.length);
        expect(on.length % 2).to.equal(1);
        expect(on.length).to.be.within(3, ids.length);
      }
    }
  });

  it('a fault that triggers health-report checks never overlaps another fault', () => {
    const withLastingFaults = draw(6).filter(({ faults }) =>
      faults.some(({ kind }) => FAULTS[kind].cause !== undefined),
    );
    expect(new Set(withLastingFaults.map(({ faults }) => faults.length))).to.deep.equal(new Set([1]));
  });

  it('a single node gets no fault that needs a second node', () => {
    expect(kindsFor(6, 1)).to.include('kill').and.to.not.include('partition');
  });

  it('a schedule lasts as long as requested', () => {
    const endTimeOf = ({ after, hold }: { after: number; hold: number }) => after + hold;
    const length = draw(4).reduce(
      (sum, { faults, quiet }) => sum + quiet + Math.max(...faults.map(endTimeOf)),
      0,
    );
    expect(length).to.be.within(600_000, 614_000);
  });
});

describe('the keys that clients of a chaos run share', () => {
  long.it(
    'the pending and indeterminate operations on a key never exceed the limit of the linearizability checker',
    () => {
      const rng = new Random(1);
      const keys = new ContendedKeys(2);
      const open = new Map<string, number>();
      const inFlight: { key: string; done: (isKnown: boolean) => void }[] = [];
      for (let step = 0; step < 20_000; step += 1) {
        const slot = rng.chance(0.6) ? keys.acquire(rng) : undefined;
        if (slot !== undefined) {
          inFlight.push(slot);
          open.set(slot.key, (open.get(slot.key) ?? 0) + 1);
          expect(open.get(slot.key)).to.be.at.most(MAX_OPEN_OPERATIONS);
        } else if (inFlight.length > 0) {
          const [{ key, done } = { key: '', done: () => {} }] = inFlight.splice(
            rng.below(inFlight.length),
            1,
          );
          const isKnown = rng.chance(0.9);
          if (isKnown) open.set(key, (open.get(key) ?? 0) - 1);
          done(isKnown);
        }
      }
      expect(keys.used.length).to.be.greaterThan(20);
      expect(new Set(keys.used).size).to.equal(keys.used.length);
    },
  );
});
