import type { Scene, SceneSource } from '../../../sim/core/scene.ts';
import { button, elementById, html, setAttributes, setText, svg } from './dom.ts';

/** The possible speeds: how many times slower than real time, the slowest first. */
const SLOWDOWN_FACTORS = [100, 50, 20, 10, 5, 2, 1];

const ICONS = {
  stop: 'M7 5v14M17 5v14',
  go: 'M7 4.5 19 12 7 19.5Z',
  step: 'M6 5v14M11 5l9 7-9 7Z',
  back: 'M18 5v14M13 5l-9 7 9 7Z',
} as const;

function icon(name: keyof typeof ICONS): SVGSVGElement {
  const path = svg('path', { d: ICONS[name] });
  return svg('svg', { viewBox: '0 0 24 24', 'aria-hidden': 'true', class: 'icon' }, path);
}

/** The playback controls: pause, step, rewind, the history slider, and slow motion. */
export class TimeBar {
  isStopped = false;
  readonly #source: () => SceneSource;
  readonly #toggle = button('', () => this.toggle());
  readonly #step = button('', () => this.step(), { title: 'to the next event (→)', 'aria-label': 'Step' });
  readonly #back = button('', () => this.back(), {
    title: 'back to the previous event (←)',
    'aria-label': 'Back',
  });
  readonly #track = html('input', {
    type: 'range',
    class: 'track',
    'aria-label': 'Moment',
    min: 0,
    step: 'any',
  });
  readonly #clock = html('output', { class: 'clock' });
  readonly #pace = html('input', {
    type: 'range',
    min: 0,
    max: SLOWDOWN_FACTORS.length - 1,
    step: 1,
    'aria-label': 'Speed',
  });
  readonly #paceText = html('output', { class: 'pace' });

  constructor(source: () => SceneSource) {
    this.#source = source;
    this.#step.append(icon('step'));
    this.#back.append(icon('back'));
    const speed = html('label', { class: 'speed' }, 'Speed ', this.#pace, this.#paceText);
    elementById('time').append(this.#back, this.#toggle, this.#step, this.#track, this.#clock, speed);
    this.#track.addEventListener('input', () => {
      this.isStopped = true;
      this.#source().history?.goTo(Number(this.#track.value));
    });
    // After a click on a slider, the arrow keys step through time again.
    for (const slider of [this.#track, this.#pace]) slider.addEventListener('pointerup', () => slider.blur());
    this.#pace.addEventListener('input', () => this.#setPace(Number(this.#pace.value)));
  }

  #setPace(index: number): void {
    const slowdown = SLOWDOWN_FACTORS[Math.max(0, Math.min(SLOWDOWN_FACTORS.length - 1, index))] ?? 1;
    this.#source().pace = 1 / slowdown;
  }

  changeSpeed(steps: number): void {
    this.#setPace(Number(this.#pace.value) + steps);
  }

  toggle(): void {
    if (this.#source().history !== undefined) this.isStopped = !this.isStopped;
  }

  step(): void {
    this.isStopped = true;
    this.#source().history?.stepForward();
  }

  back(): void {
    this.isStopped = true;
    this.#source().history?.stepBack();
  }

  draw({ now }: Scene): void {
    const { pace, history } = this.#source();
    const text = this.isStopped ? 'Go' : 'Stop';
    if (this.#toggle.getAttribute('aria-label') !== text) {
      setAttributes(this.#toggle, {
        'aria-label': text,
        title: `${text.toLowerCase()} (space)`,
        class: 'main',
      });
      this.#toggle.replaceChildren(icon(this.isStopped ? 'go' : 'stop'));
    }
    for (const element of [this.#toggle, this.#step, this.#back, this.#track])
      element.hidden = history === undefined;
    if (history !== undefined) {
      const end = Math.max(history.end, now, 1);
      if (Number(this.#track.max) !== end) this.#track.max = String(end);
      this.#track.value = String(now);
    }
    setText(this.#clock, `${(now / 1_000).toFixed(2)} s`);
    const slowdown = Math.round(1 / pace);
    const index = SLOWDOWN_FACTORS.indexOf(slowdown);
    if (index !== -1 && document.activeElement !== this.#pace) this.#pace.value = String(index);
    setText(this.#paceText, slowdown === 1 ? 'real' : `1/${slowdown}`);
  }
}

/** The action buttons. Each runs a lab command. */
export class ActionBar {
  readonly #bar = elementById('actions');
  readonly #run: (line: string) => void;
  #renderedKey = '';

  constructor(run: (line: string) => void) {
    this.#run = run;
  }

  draw(scene: Scene, selectedId: string | undefined, isInteractive: boolean): void {
    const node = selectedId === undefined ? undefined : scene.nodes.get(selectedId);
    const isLoaded = scene.load > 0;
    const hasCuts = scene.cuts.size > 0;
    const isSlow = selectedId !== undefined && scene.delays.has(selectedId);
    const nodeState = [selectedId, isSlow, node?.process, node?.view?.role];
    const renderKey = [...nodeState, hasCuts, isLoaded, isInteractive, scene.stage].join();
    if (this.#renderedKey === renderKey) return;
    this.#renderedKey = renderKey;
    this.#bar.hidden = !isInteractive;
    const actionButton = (text: string, line: string, key?: string) => {
      const element = button(text, () => this.#run(line), { title: line });
      if (key !== undefined) element.append(' ', html('kbd', {}, key));
      return element;
    };
    const clusterButtons = [
      actionButton('Set a key', SET_KEY_COMMAND, 'w'),
      actionButton(isLoaded ? 'Stop writing' : 'Keep writing', isLoaded ? 'load off' : 'load on', 'l'),
      ...(hasCuts ? [actionButton('Heal links', 'heal', 'h')] : []),
      ...(scene.stage >= 8 ? [actionButton('Add a node', 'add', 'a')] : []),
    ];
    if (node === undefined || selectedId === undefined) {
      const hint = 'Click a node or a link, or draw a line across the ring to divide the cluster.';
      this.#bar.replaceChildren(...clusterButtons, html('span', { class: 'hint' }, hint));
      return;
    }
    const others = [...scene.nodes.keys()].filter(id => id !== selectedId).join(',');
    const isUp = node.process === 'running' || node.process === 'paused';
    const nodeButtons = [
      isUp
        ? actionButton('Kill', `kill ${selectedId}`, 'k')
        : actionButton('Restart', `restart ${selectedId}`, 'k'),
      ...(node.process === 'running' ? [actionButton('Pause', `pause ${selectedId}`, 'p')] : []),
      ...(node.process === 'paused' ? [actionButton('Resume', `resume ${selectedId}`, 'p')] : []),
      ...(hasCuts || others === ''
        ? []
        : [actionButton('Cut off', `partition ${selectedId} | ${others}`, 'c')]),
      isSlow
        ? actionButton('No delay', `delay ${selectedId} 0`, 'd')
        : actionButton('Delay', `delay ${selectedId} 200ms`, 'd'),
      ...(scene.stage >= 8 ? [actionButton('Remove', `remove ${selectedId}`, 'r')] : []),
    ];
    const gap = html('span', { class: 'gap' });
    this.#bar.replaceChildren(html('strong', {}, selectedId), ...nodeButtons, gap, ...clusterButtons);
  }

  pressShortcut(key: string): boolean {
    const pressedButton = [...this.#bar.querySelectorAll('button')].find(
      candidate => candidate.querySelector('kbd')?.textContent === key,
    );
    pressedButton?.click();
    return pressedButton !== undefined;
  }
}

/** The command of the button "Set a key". The page adds a new value each time. */
export const SET_KEY_COMMAND = 'set /app/db';
