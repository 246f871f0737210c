import { expect } from 'chai';
import { ELECTION_TOURS, FIRST_TOUR } from '../../../lab/web/first-tour.ts';
import type { Sandbox } from '../../../lab/web/sandbox.ts';
import { TOURS } from '../../../lab/web/stage-tours.ts';
import type { Tour } from '../../../lab/web/tour.ts';
import { clusterFor, TourProgress } from '../../../lab/web/walk.ts';
import { long } from '../../shared/long.ts';

/** The timeout of a step, in milliseconds of simulated time. */
const TIMEOUT_MS = 40_000;
const FRAME_MS = 20;
/** Each seed is another cluster, with other leaders and other elections. */
const QUICK_SEED_COUNT = 3;
const MORE_SEEDS = 20;

/** Advances simulated time until the step has its expected result. */
async function expectStepOutcome(walk: TourProgress, sandbox: Sandbox, seed: number): Promise<void> {
  const end = sandbox.scene.now + TIMEOUT_MS;
  while (!walk.checkOutcome()) {
    if (sandbox.scene.now >= end) {
      const recentEvents = sandbox.scene.events.map(({ text }) => text).slice(-12);
      throw new Error(
        `stage ${sandbox.stage}, seed ${seed}, step ${walk.stepIndex + 1}: ${recentEvents.join('; ')}`,
      );
    }
    sandbox.goTo(sandbox.scene.now + FRAME_MS);
    await Promise.resolve(); // lets pending commands start
  }
}

async function play(tour: Tour, seed: number): Promise<void> {
  const sandbox = clusterFor(tour, tour.stage, seed);
  const walk = new TourProgress(tour, sandbox, line => sandbox.execute(line));
  for (const _ of tour.steps) {
    walk.runStep();
    await expectStepOutcome(walk, sandbox, seed);
    walk.nextStep();
  }
}

async function playNext(tour: Tour, seed: number): Promise<void> {
  if (tour.next === undefined) return;
  const sandbox = clusterFor(tour, tour.next.stage, seed);
  await expectStepOutcome(
    new TourProgress(tour, sandbox, line => sandbox.execute(line), true),
    sandbox,
    seed,
  );
}

async function playAll(play: (tour: Tour, seed: number) => Promise<void>, tour: Tour, seeds: number) {
  for (let seed = 1; seed <= seeds; seed += 1) await play(tour, seed);
}

describe('each step of the tour shows what its text says, whichever node leads', () => {
  for (const tour of TOURS) {
    const test = long.unless(tour === TOURS[0]);
    test(`the stage ${tour.stage} tour matches its text: ${tour.title}`, () =>
      playAll(play, tour, QUICK_SEED_COUNT));
    long.it(`the tour of stage ${tour.stage} works in ${MORE_SEEDS} clusters`, () =>
      playAll(play, tour, MORE_SEEDS),
    );
    const { next } = tour;
    if (next === undefined) continue;
    test(`the fault of the tour does not occur at stage ${next.stage}`, () =>
      playAll(playNext, tour, QUICK_SEED_COUNT));
    long.it(
      `the fault shown in the tour no longer occurs at stage ${next.stage}, in ${MORE_SEEDS} clusters`,
      () => playAll(playNext, tour, MORE_SEEDS),
    );
  }

  it('a step of the tour can be repeated after other commands', async () => {
    const tour = TOURS[0] as Tour;
    const sandbox = clusterFor(tour, 2, 1);
    const walk = new TourProgress(tour, sandbox, line => sandbox.execute(line));
    walk.runStep();
    await expectStepOutcome(walk, sandbox, 1);
    walk.nextStep();
    await sandbox.execute('kill n4');
    walk.runStep();
    await expectStepOutcome(walk, sandbox, 1);
    expect(walk.phase).to.equal('seen');
  });
});

describe('the first tour, whichever node leads', () => {
  for (const tour of [...FIRST_TOUR, ...Object.values(ELECTION_TOURS)]) {
    long.unless(tour === FIRST_TOUR[0])(`the first tour matches its text: ${tour.title}`, () =>
      playAll(play, tour, QUICK_SEED_COUNT),
    );
    long.it(`the first tour works in ${MORE_SEEDS} clusters: ${tour.title}`, () =>
      playAll(play, tour, MORE_SEEDS),
    );
  }

  it('each step of every tour asks for a prediction', () => {
    for (const { steps } of [...FIRST_TOUR, ...Object.values(ELECTION_TOURS), ...TOURS]) {
      for (const { question, text } of steps) {
        expect(question.answers.length, text).to.be.within(2, 3);
        expect(question.answers[question.correctIndex], text).to.be.a('string');
      }
    }
  });
});
