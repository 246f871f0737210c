import { expect } from 'chai';
import { runScenario, ScenarioDriver } from '../../sim/scenarios/scenario-driver.ts';
import { MS } from '../../sim/world/event-loop.ts';
import { slow } from '../shared/long.ts';

/** Plays a scenario in a cluster that n1 leads, while n2 gets a write several times a second. */
function play(size: number, script: (driver: ScenarioDriver) => void): void {
  const violation = runScenario(new ScenarioDriver({ size }), driver => {
    const [leader] = driver.startWithLeader();
    driver.waitForLevel(leader);
    driver.waitForConvergence();
    const keepWriting = () => {
      driver.set(driver.node(2), '/a', 'busy');
      driver.world.timeline.after(200 * MS, keepWriting);
    };
    keepWriting();
    script(driver);
  });
  if (violation !== undefined) throw violation;
}

function expectCommitWithin(driver: ScenarioDriver, timeoutMs: number): void {
  const { ledger } = driver.world;
  const { lastIndex } = ledger;
  driver.waitUntil(() => ledger.lastIndex > lastIndex, 'the majority commits', timeoutMs);
}

/** Lets n1 and n2 hold elections that the hung disk of n2 cannot finish, until n1 has just begun a long wait. */
function raiseBackoff(driver: ScenarioDriver): void {
  const { world } = driver;
  world.kill(driver.node(3));
  driver.node(2).disk.stalls = () => true;
  driver.elapse(500);
  world.kill(driver.node(1));
  world.start(driver.node(1));
  driver.waitUntil(() => (driver.node(1).raft?.election.timer.timeout ?? 0) >= 160, 'n1 backs off', 60_000);
  driver.elapse(100);
}

slow.describe('a healthy majority', () => {
  for (const [from, to] of [
    ['n1', 'n3'],
    ['n3', 'n1'],
  ] as const)
    it(`replaces a leader whose disk hangs while the path from ${from} to ${to} is cut`, () => {
      play(3, driver => {
        driver.node(1).disk.stalls = () => true;
        driver.world.path(from, to).cut(false);
        driver.elapse(500);
        expectCommitWithin(driver, 3_000);
      });
    });

  it('replaces a leader whose disk hangs while it cannot hear a follower that is behind', () => {
    play(3, driver => {
      const { world } = driver;
      world.kill(driver.node(3));
      driver.elapse(1_000);
      driver.restart(driver.node(1));
      driver.establishLeader(driver.node(1));
      // The new leader does not learn where the log of n3 ends. So n3 gets no entry that it could wait for.
      world.filter = (from, to) => from !== 'n3' || to !== 'n1';
      world.start(driver.node(3));
      driver.node(1).disk.stalls = () => true;
      driver.elapse(500);
      expectCommitWithin(driver, 4_000);
      world.filter = () => true;
    });
  });

  it('elects at once when a voter returns to a candidate that has backed off', () => {
    play(3, driver => {
      raiseBackoff(driver);
      driver.world.start(driver.node(3));
      expectCommitWithin(driver, 200);
    });
  });

  it('ends a back-off when a partition heals without a new connection', () => {
    play(3, driver => {
      raiseBackoff(driver);
      driver.world.filter = (_from, to) => to !== 'n3';
      driver.world.start(driver.node(3));
      driver.elapse(500);
      driver.world.filter = () => true;
      expectCommitWithin(driver, 3_000);
    });
  });

  it('elects a voter that is behind in terms, since a broken node has raised only the term of the other', () => {
    play(3, driver => {
      const { world } = driver;
      const { raft } = driver.node(2);
      driver.dropMessages((_from, to, { type }) => to === 'n2' && type === 'append');
      driver.elapse(300);
      // Only polls are left, as when the election timers have backed off.
      driver.clearFilters();
      driver.dropMessages(
        (_from, _to, message) => message.type === 'request-vote' && message.pre && !('awaits' in message),
      );
      world.kill(driver.node(1));
      raft?.election.checkTerm('n1', { type: 'vote', term: raft.state.term + 3, pre: true, granted: false });
      expectCommitWithin(driver, 4_000);
      expect(world.leader?.id).to.equal('n3');
      driver.clearFilters();
    });
  });

  for (const pauseMs of [1_100, 1_400, 2_200])
    it(`commits as soon as a follower that it needs resumes from a pause of ${pauseMs} ms`, () => {
      play(3, driver => {
        const follower = driver.node(2);
        driver.world.kill(driver.node(3));
        follower.process?.loop.pause();
        driver.elapse(pauseMs);
        expect(driver.node(1).raft?.state.role, 'the role of n1').not.to.equal('leader');
        follower.process?.loop.resume();
        expectCommitWithin(driver, 50);
      });
    });

  for (const [fsyncMs, answerCount] of [
    [0, 1],
    [600, 0],
  ] as const)
    it(`${answerCount > 0 ? 'agrees' : 'does not agree'} at once to elect a leader that has resigned, if fsync takes ${fsyncMs} ms`, () => {
      play(3, driver => {
        const { world } = driver;
        driver.node(2).disk.throttleUs = fsyncMs * MS;
        driver.elapse(2_000);
        world.kill(driver.node(3));
        const answers = driver.holdMessages((from, _to, message) => from === 'n2' && 'waiting' in message);
        driver.dropMessages((from, _to, message) => from === 'n2' && !('waiting' in message));
        driver.waitUntil(() => driver.node(1).raft?.state.role !== 'leader', 'n1 resigns');
        driver.elapse(20);
        expect(answers.count(), 'the answers of n2').to.equal(answerCount);
        driver.clearFilters();
      });
    });

  it('does not elect a learner, even if no voter gets to ask', () => {
    play(3, driver => {
      const { world } = driver;
      const learner = driver.joinLearner(driver.node(1));
      driver.node(1).disk.stalls = () => true;
      world.path('n1', 'n3').cut(false);
      world.filter = (from, _to, { type }) => type !== 'request-vote' || from === learner.id;
      driver.elapse(5_000);
      expect(learner.raft?.state).to.include({ role: 'follower', term: driver.node(2).raft?.state.term });
      world.filter = () => true;
      expectCommitWithin(driver, 3_000);
    });
  });

  it('keeps a leader that has recovered before the answers to a poll arrive', () => {
    play(3, driver => {
      const { world } = driver;
      const term = world.leader?.raft?.state.term;
      const answers = driver.holdMessages((_from, _to, { type }) => type === 'vote');
      driver.node(1).disk.stalls = () => true;
      world.path('n3', 'n1').cut(false);
      driver.waitUntil(() => answers.count() > 0, 'a follower agrees that it is waiting');
      driver.node(1).disk.unstall();
      expectCommitWithin(driver, 100);
      // A follower that waits for the next commit has not waited too long for it.
      driver.node(1).disk.stalls = () => true;
      driver.elapse(600);
      answers.release();
      driver.elapse(300);
      expect(world.leader?.raft?.state).to.include({ id: 'n1', term });
    });
  });

  for (const [situation, fsyncsMs] of [
    ['all disks are slow', [2_000, 2_000, 2_000]],
    ['the leader has the only slow disk', [2_000, 0, 0]],
    ['two fast followers wait for a slow one', [2_000, 0, 0, 2_000, 0]],
  ] as const)
    it(`keeps its leader if ${situation}, and another node hears nothing`, () => {
      play(fsyncsMs.length, driver => {
        const { world } = driver;
        const term = world.leader?.raft?.state.term;
        for (const [index, fsyncMs] of fsyncsMs.entries())
          driver.node(index + 1).disk.throttleUs = fsyncMs * MS;
        world.filter = (_from, to) => to !== `n${fsyncsMs.length}`;
        driver.elapse(15_000);
        expect(world.leader?.raft?.state).to.include({ id: 'n1', term });
        world.filter = () => true;
      });
    });
});
