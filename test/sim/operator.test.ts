import { expect } from 'chai';
import { Rng } from '../../sim/core/rng.ts';
import { Operator } from '../../sim/world/operator.ts';
import { World } from '../../sim/world/world.ts';
import { long } from '../shared/long.ts';

describe('the simulated operator', () => {
  it('no node is removed before the cluster has bootstrapped', () => {
    for (let seed = 1; seed <= 50; seed += 1) {
      const world = new World({ seed, size: 3 });
      const operator = new Operator(world, new Rng(seed));
      expect(world.run(3_000), world.violation?.message).to.equal(true);
      operator.stop();
      expect(
        world.nodes.filter(({ isDecommissioned, isWiped: isLost }) => isDecommissioned || isLost),
      ).to.deep.equal([]);
    }
  });

  long.it('the operator never removes or wipes a majority of the voters', () => {
    for (let seed = 1; seed <= 5; seed += 1) {
      const world = new World({ seed, size: 3 });
      for (const node of world.nodes) world.start(node);
      const operator = new Operator(world, new Rng(seed));
      expect(world.run(20_000), world.violation?.message).to.equal(true);
      operator.stop();
      const { voters } = world.invariants.configuration;
      const intactVoters = world.members.filter(({ id }) => voters.includes(id));
      expect(intactVoters.length * 2).to.be.greaterThan(voters.length);
    }
  });
});

describe('a simulated world', () => {
  it('an exception in the simulator itself is reported as a violation', () => {
    const world = new World({ seed: 1, size: 1 });
    world.timeline.after(10, () => {
      throw new Error('a simulator bug');
    });
    expect(world.run(1)).to.equal(false);
    expect(world.violation?.message).to.contain('the simulator').and.contain('a simulator bug');
  });
});
