import { Sandbox } from './sandbox/sandbox.ts';
import type { Scene, SceneSource } from './sandbox/scene.ts';
import { type Baseline, captureBaseline, rolesOf, type Table, type Tour } from './tour.ts';

const CLUSTER_SIZE = 5;
/** A cluster runs for this many milliseconds before it is shown, so that it has elected its first leader. */
export const HEAD_START_MS = 1_000;
/** The timeout for that election, in milliseconds. */
const ELECTION_TIMEOUT_MS = 10_000;

/** Creates a tour's cluster, and runs its setup commands. The same seed gives the same cluster. */
export function clusterFor(
  { stage, size = CLUSTER_SIZE, setup = [] }: Tour,
  runAtStage = stage,
  seed = 1 + Math.floor(Math.random() * 1e6),
): Sandbox {
  const cluster = new Sandbox({ stage: runAtStage, size, seed });
  cluster.goTo(HEAD_START_MS);
  while (cluster.scene.leaders.length === 0 && cluster.scene.now < ELECTION_TIMEOUT_MS)
    cluster.goTo(cluster.scene.now + HEAD_START_MS);
  for (const line of setup) void cluster.execute(line);
  if (setup.length > 0) cluster.goTo(cluster.scene.now + HEAD_START_MS);
  return cluster;
}

export class TourProgress {
  readonly tour: Tour;
  /** Whether the steps are replayed automatically at the next stage, to show that it solves the problem. */
  readonly isNextStage: boolean;
  /** The index of the current step. After the last step, the tour shows its explanation. */
  stepIndex = 0;
  phase: 'to do' | 'waiting' | 'seen' = 'to do';
  /** The index of the answer that the reader has chosen for this step. */
  guess: number | undefined;
  readonly #source: SceneSource;
  readonly #run: (line: string) => unknown;
  /** The cluster state at the start of the tour, and at the start of the current step. */
  readonly #tourBaseline: Baseline;
  #stepBaseline: Baseline;

  /** `run` executes a command. */
  constructor(tour: Tour, source: SceneSource, run: (line: string) => unknown, isNextStage = false) {
    this.tour = tour;
    this.#source = source;
    this.#run = run;
    this.isNextStage = isNextStage;
    this.#tourBaseline = captureBaseline(source.scene);
    this.#stepBaseline = this.#tourBaseline;
    if (isNextStage) this.runStep();
  }

  /** The commands of the current step, for the cluster as it is now. */
  commands(scene: Scene): readonly string[] {
    return this.tour.steps[this.stepIndex]?.commands(rolesOf(scene)) ?? [];
  }

  /** The panes that the current text refers to. Undefined after the last tour, when all controls are shown. */
  get tables(): readonly Table[] | undefined {
    const { stage, steps, next } = this.tour;
    if (this.isNextStage) return next?.tables;
    const step = steps[this.stepIndex];
    if (step === undefined && next === undefined) return undefined;
    // Before stage 4 there are no logs or elections.
    return step?.tables ?? (stage < 4 ? ['keys'] : ['truth', 'logs']);
  }

  /** A step can run only after the reader has answered its question. */
  get canRunStep(): boolean {
    return this.guess !== undefined;
  }

  /** Runs the step's commands. A step can be rerun if the user has disturbed the cluster meanwhile. */
  runStep(): void {
    const { scene } = this.#source;
    const commands = this.commands(scene);
    const pace = this.tour.steps[this.stepIndex]?.pace;
    if (this.phase === 'to do') this.#stepBaseline = captureBaseline(scene);
    if (pace !== undefined) this.#source.pace = pace;
    this.phase = 'waiting';
    // The commands do not wait for each other, since two clients may write at the same time.
    for (const line of commands) this.#run(line);
  }

  nextStep(): void {
    this.stepIndex += 1;
    this.phase = 'to do';
    this.guess = undefined;
    if (this.isNextStage && this.stepIndex < this.tour.steps.length) this.runStep();
  }

  /** Checks whether the awaited result has appeared. Returns true if something has changed. */
  checkOutcome(): boolean {
    const { scene } = this.#source;
    const { steps, next } = this.tour;
    const step = steps[this.stepIndex];
    if (this.phase === 'seen') return false;
    if (!this.isNextStage) {
      if (this.phase !== 'waiting' || step?.until(scene, this.#stepBaseline) !== true) return false;
    } else if (step !== undefined) {
      if ((step.untilAtNextStage ?? step.until)(scene, this.#stepBaseline)) this.nextStep();
      return false;
    } else if (next?.until(scene, this.#tourBaseline) !== true) return false;
    this.phase = 'seen';
    return true;
  }
}
