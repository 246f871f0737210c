import { expect } from 'chai';
import { ELECTION_TOURS, FIRST_TOUR } from '../../../lab/web/first-tour.ts';
import type { Sandbox } from '../../../lab/web/sandbox/sandbox.ts';
import { TOURS } from '../../../lab/web/stage-tours.ts';
import { captureBaseline, type Tour } from '../../../lab/web/tour.ts';
import { clusterFor, TourProgress } from '../../../lab/web/walk.ts';
import { long, sample } from '../../shared/long.ts';
import { CLAIMS, type Claims, type Frame, frameOf, NEXT_STAGE_CLAIMS, type StepRun } from './tour-claims.ts';

/** The timeout of a step, in milliseconds of simulated time. */
const TIMEOUT_MS = 40_000;
const FRAME_MS = 20;
/** Each seed is another cluster, with other leaders and other elections. */
const FIRST_SEEDS = [1, 2, 3];
const MORE_SEEDS = sample(
  Array.from({ length: 17 }, (_, index) => 4 + index),
  2,
);

const controlsOf = (sandbox: Sandbox) => ({ run: (line: string) => sandbox.execute(line), isStopped: false });

/** Advances simulated time until the step has its expected result, and returns what the picture showed meanwhile. */
async function expectStepOutcome(
  walk: TourProgress,
  sandbox: Sandbox,
  seed: number,
): Promise<readonly Frame[]> {
  const end = sandbox.scene.now + TIMEOUT_MS;
  const frames = [frameOf(sandbox.scene)];
  while (!walk.checkOutcome()) {
    if (sandbox.scene.now >= end) {
      const recentEvents = sandbox.scene.events.map(({ text }) => text).slice(-12);
      throw new Error(
        `stage ${sandbox.stage}, seed ${seed}, step ${walk.stepIndex + 1}: ${recentEvents.join('; ')}`,
      );
    }
    sandbox.goTo(sandbox.scene.now + FRAME_MS);
    await Promise.resolve(); // lets pending commands start
    frames.push(frameOf(sandbox.scene));
  }
  return frames;
}

/** Plays until the next outcome, and checks the claims of its text. */
async function expectClaims(
  text: string,
  claims: Claims | undefined,
  sandbox: Sandbox,
  seed: number,
  start: () => TourProgress,
): Promise<void> {
  const { scene } = sandbox;
  const since = captureBaseline(scene);
  const earlierEvents = new Set(scene.events);
  const frames = await expectStepOutcome(start(), sandbox, seed);
  const events = scene.events.filter(event => !earlierEvents.has(event)).map(event => event.text);
  const run: StepRun = { sandbox, scene, since, frames, events };
  expect(claims, `the claims of: ${text}`).to.be.an('object');
  for (const [quote, holds] of Object.entries(claims ?? {})) {
    expect(text).to.include(quote);
    expect(await holds(run), `"${quote}" with seed ${seed}, after: ${events.join('; ')}`).to.equal(true);
  }
}

async function play(tour: Tour, seed: number): Promise<void> {
  const sandbox = clusterFor(tour, tour.stage, seed);
  const replies: string[] = [];
  const walk = new TourProgress(tour, sandbox, {
    run: async line => replies.push(await sandbox.execute(line)),
    isStopped: false,
  });
  for (const [index, { text, question, outcome }] of tour.steps.entries()) {
    const shown = [tour.intro, text, question.answers[question.correctIndex], outcome].join(' ');
    await expectClaims(shown, CLAIMS[tour.title]?.[index], sandbox, seed, () => {
      walk.runStep();
      return walk;
    });
    walk.nextStep();
  }
  expect(replies.join('\n')).to.not.match(/undefined|NaN/);
}

async function playNext(tour: Tour, seed: number): Promise<void> {
  if (tour.next === undefined) return;
  const sandbox = clusterFor(tour, tour.next.stage, seed);
  const start = () => new TourProgress(tour, sandbox, controlsOf(sandbox), true);
  await expectClaims(tour.next.outcome, NEXT_STAGE_CLAIMS[tour.stage], sandbox, seed, start);
}

async function playAll(
  play: (tour: Tour, seed: number) => Promise<void>,
  tour: Tour,
  seeds: readonly number[],
) {
  for (const seed of seeds) await play(tour, seed);
}

describe('each step of the tour shows what its text says, whichever node leads', () => {
  for (const tour of TOURS) {
    const test = long.unless(tour === TOURS[0]);
    test(`the stage ${tour.stage} tour matches its text: ${tour.title}`, () =>
      playAll(play, tour, FIRST_SEEDS));
    long.it(`the tour of stage ${tour.stage} works in ${MORE_SEEDS.length} more clusters`, () =>
      playAll(play, tour, MORE_SEEDS),
    );
    const { next } = tour;
    if (next === undefined) continue;
    test(`the fault of the tour does not occur at stage ${next.stage}`, () =>
      playAll(playNext, tour, FIRST_SEEDS));
    long.it(
      `the fault shown in the tour no longer occurs at stage ${next.stage}, in ${MORE_SEEDS.length} more clusters`,
      () => playAll(playNext, tour, MORE_SEEDS),
    );
  }

  it('a step of the tour can be repeated after other commands', async () => {
    const tour = TOURS[0] as Tour;
    const sandbox = clusterFor(tour, 2, 1);
    const walk = new TourProgress(tour, sandbox, controlsOf(sandbox));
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
      playAll(play, tour, FIRST_SEEDS),
    );
    long.it(`the first tour works in ${MORE_SEEDS.length} more clusters: ${tour.title}`, () =>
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
