import {
  type MessageView,
  messageViewOf,
  type NodeView,
  progressView,
  viewOf,
} from '../../server/replica/view.ts';
import type { Violation } from '../../sim/checks/violation.ts';
import { playScenario } from '../../sim/scenarios/scenarios.ts';
import { MS } from '../../sim/world/event-loop.ts';
import type { SimNode } from '../../sim/world/sim-node.ts';
import { type SimulateOptions, simulate } from '../../sim/world/simulate.ts';
import type { World } from '../../sim/world/world.ts';
import { type ProcessState, Scene, type SceneSource, type TimeControl } from './sandbox/scene.ts';

const FRAME_INTERVAL_MS = 10;
const TICK_MS = 50;
/** Milliseconds for which a message is shown. Simulated messages take less than a millisecond, too short to see. */
const MESSAGE_DISPLAY_MS = 20;

/** What changed at one moment. */
interface Frame {
  readonly at: number;
  readonly nodes: readonly {
    readonly id: string;
    readonly process: ProcessState;
    readonly view: NodeView | undefined;
  }[];
  readonly cuts: ReadonlySet<string>;
}

interface SentMessage extends MessageView {
  readonly from: string;
  readonly to: string;
  readonly at: number;
  readonly isLost: boolean;
}

/**
 * The history of a seed or of a scenario, for the page of the lab. The simulation runs once to its end. Then the page can
 * show any moment.
 */
export class Replay implements SceneSource, TimeControl {
  pace = 0.1;
  readonly end: number;
  readonly violation: Violation | undefined;
  /** A description of the run and its outcome. */
  readonly description: string;
  readonly #frames: Frame[] = [];
  readonly #messages: SentMessage[] = [];
  readonly #reports: { readonly at: number; readonly text: string; readonly isViolation: boolean }[] = [];
  scene = new Scene(8, TICK_MS);
  /** How many frames, messages and reports have been played into the scene. */
  #cursor = { frames: 0, messages: 0, reports: 0 };

  /** `duration` is the length of the fault phase in milliseconds, as for `simulate`. */
  constructor(seedOrScenario: number | string, options: Pick<SimulateOptions, 'duration'> = {}) {
    let finish = () => 0;
    const startRecording = (world: World) => {
      finish = this.#record(world);
    };
    const violation =
      typeof seedOrScenario === 'string'
        ? playScenario(seedOrScenario, undefined, startRecording)
        : simulate(seedOrScenario, { ...options, onWorld: startRecording }).violation;
    this.violation = violation;
    const title =
      typeof seedOrScenario === 'string'
        ? `The scenario “${seedOrScenario}”: nodes with the whole production code.`
        : `Seed ${seedOrScenario} of the simulator: nodes with the whole production code, under random faults.`;
    this.description = `${title} ${violation?.message ?? 'No rule was violated.'}`;
    this.end = finish();
  }

  /** Starts recording. The returned function adds the final frame, and returns its time. */
  #record(world: World): () => number {
    const lastFingerprints = new Map<string, string>();
    const now = () => world.timeline.now / MS;
    let cuts = '';
    world.onSent = (from, to, message) => {
      const isLost = world.path(from, to).isCut;
      this.#messages.push({ ...messageViewOf(message), from, to, at: now(), isLost });
    };
    world.onReport = (text, isViolation) => this.#reports.push({ at: now(), text, isViolation });
    const captureFrame = () => {
      const nodes = world.nodes.flatMap(node => {
        const fingerprint = fingerprintOf(node);
        if (lastFingerprints.get(node.id) === fingerprint) return [];
        lastFingerprints.set(node.id, fingerprint);
        return [{ id: node.id, process: processOf(node), view: viewOfNode(node) }];
      });
      const ids = world.nodes.map(({ id }) => id);
      const cut = ids.flatMap(a => ids.filter(b => b !== a && world.path(a, b).isCut).map(b => `${a} ${b}`));
      if (nodes.length > 0 || cut.join() !== cuts)
        this.#frames.push({ at: now(), nodes, cuts: new Set(cut) });
      cuts = cut.join();
      world.timeline.after(FRAME_INTERVAL_MS * MS, captureFrame);
    };
    captureFrame();
    return () => {
      captureFrame(); // a violation ends the simulation between two frames
      return now();
    };
  }

  get history(): TimeControl {
    return this;
  }

  advance(milliseconds: number): void {
    this.#playUntil(Math.min(this.end, this.scene.now + milliseconds * this.pace));
  }

  goTo(time: number): void {
    if (time < this.scene.now) {
      this.scene = new Scene(8, TICK_MS);
      this.#cursor = { frames: 0, messages: 0, reports: 0 };
    }
    this.#playUntil(Math.min(this.end, Math.max(0, time)));
  }

  stepForward(): void {
    const next = this.#frames[this.#cursor.frames];
    if (next !== undefined) this.goTo(next.at);
  }

  stepBack(): void {
    this.goTo(this.#frames[this.#cursor.frames - 2]?.at ?? 0);
  }

  #playUntil(to: number): void {
    const scene = this.scene;
    const cursor = this.#cursor;
    for (;;) {
      const frame = this.#frames[cursor.frames];
      const report = this.#reports[cursor.reports];
      const isReportNext = report !== undefined && report.at < (frame?.at ?? Number.POSITIVE_INFINITY);
      const next = isReportNext ? report : frame;
      if (next === undefined || next.at > to) break;
      scene.now = next.at;
      if (isReportNext) {
        scene.addEvent(report.isViolation ? 'alarm' : 'fault', report.text);
        cursor.reports += 1;
      } else if (frame !== undefined) {
        scene.cuts = frame.cuts;
        for (const { id, process, view } of frame.nodes) scene.updateNode(id, process, view);
        cursor.frames += 1;
      }
    }
    scene.now = to;
    for (let sent = this.#messages[cursor.messages]; sent !== undefined && sent.at <= to;) {
      if (sent.at > to - MESSAGE_DISPLAY_MS)
        scene.addMessage({ ...sent, sent: sent.at, arrives: sent.at + MESSAGE_DISPLAY_MS });
      cursor.messages += 1;
      sent = this.#messages[cursor.messages];
    }
    scene.removeArrived();
  }
}

function processOf({ isDecommissioned, process }: SimNode): ProcessState {
  if (process === undefined) return isDecommissioned ? 'ended' : 'killed';
  return process.loop.isPaused ? 'paused' : 'running';
}

/** A cheap summary of a node's visible state. A new frame is recorded only when it changes. */
function fingerprintOf(node: SimNode): string {
  const { state, election } = node.raft ?? {};
  const { term, role, leader, votedFor, commitIndex, log } = state ?? {};
  const rev = node.replica?.store.rev;
  const progress = state && JSON.stringify(progressView(state));
  const logAndTimer = `${log?.base.index} ${log?.last.index} ${log?.last.term} ${election?.timer.elapsed}`;
  return `${processOf(node)} ${term} ${role} ${leader} ${votedFor} ${commitIndex} ${logAndTimer} ${rev} ${progress}`;
}

function viewOfNode({ raft, replica }: SimNode): NodeView | undefined {
  return raft && replica && viewOf(raft, replica.store);
}
