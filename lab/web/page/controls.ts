import type { Scene, Source } from '../../../sim/core/scene.ts';
import { button, change, html, part, say, svg } from './dom.ts';

/** The possible speeds: how many times slower than real time, the slowest first. */
const PACES = [100, 50, 20, 10, 5, 2, 1];

const ICONS = {
  stop: 'M7 5v14M17 5v14',
  go: 'M7 4.5 19 12 7 19.5Z',
  step: 'M6 5v14M11 5l9 7-9 7Z',
  back: 'M18 5v14M13 5l-9 7 9 7Z',
} as const;

function icon(name: keyof typeof ICONS): SVGSVGElement {
  return svg(
    'svg',
    { viewBox: '0 0 24 24', 'aria-hidden': 'true', class: 'icon' },
    svg('path', { d: ICONS[name] }),
  );
}

/** The controls for time: stop, step, back, the slider for the history, and slow motion. */
export class TimeBar {
  isStopped = false;
  readonly #source: () => Source;
  readonly #toggle = button('', () => this.toggle());
  readonly #step = button('', () => this.step(), {
    title: 'to the next event (→)',
    'aria-label': 'Step',
  });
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
    max: PACES.length - 1,
    step: 1,
    'aria-label': 'Speed',
  });
  readonly #paceText = html('output', { class: 'pace' });

  constructor(source: () => Source) {
    this.#source = source;
    this.#step.append(icon('step'));
    this.#back.append(icon('back'));
    const speed = html('label', { class: 'speed' }, 'Speed ', this.#pace, this.#paceText);
    part('time').append(this.#back, this.#toggle, this.#step, this.#track, this.#clock, speed);
    this.#track.addEventListener('input', () => {
      this.isStopped = true;
      this.#source().history?.goTo(Number(this.#track.value));
    });
    // After a click on a slider, the arrow keys belong to the time again.
    for (const slider of [this.#track, this.#pace]) slider.addEventListener('pointerup', () => slider.blur());
    this.#pace.addEventListener('input', () => this.#setPace(Number(this.#pace.value)));
  }

  #setPace(at: number): void {
    const slower = PACES[Math.max(0, Math.min(PACES.length - 1, at))] ?? 1;
    this.#source().pace = 1 / slower;
  }

  /** Changes the speed by one step. */
  change(by: number): void {
    this.#setPace(Number(this.#pace.value) + by);
  }

  toggle(): void {
    if (this.#source().history !== undefined) this.isStopped = !this.isStopped;
  }

  step(): void {
    this.isStopped = true;
    this.#source().history?.step();
  }

  back(): void {
    this.isStopped = true;
    this.#source().history?.back();
  }

  draw({ now }: Scene): void {
    const { pace, history } = this.#source();
    const text = this.isStopped ? 'Go' : 'Stop';
    if (this.#toggle.getAttribute('aria-label') !== text) {
      change(this.#toggle, { 'aria-label': text, title: `${text.toLowerCase()} (space)`, class: 'main' });
      this.#toggle.replaceChildren(icon(this.isStopped ? 'go' : 'stop'));
    }
    for (const element of [this.#toggle, this.#step, this.#back, this.#track])
      element.hidden = history === undefined;
    if (history !== undefined) {
      const end = Math.max(history.end, now, 1);
      if (Number(this.#track.max) !== end) this.#track.max = String(end);
      this.#track.value = String(now);
    }
    say(this.#clock, `${(now / 1_000).toFixed(2)} s`);
    const slower = Math.round(1 / pace);
    const at = PACES.indexOf(slower);
    if (at !== -1 && document.activeElement !== this.#pace) this.#pace.value = String(at);
    say(this.#paceText, slower === 1 ? 'real' : `1/${slower}`);
  }
}

/** The buttons. Each of them types a command. */
export class Actions {
  readonly #bar = part('actions');
  readonly #run: (line: string) => void;
  #drawn = '';

  constructor(run: (line: string) => void) {
    this.#run = run;
  }

  draw(scene: Scene, chosen: string | undefined, mayAct: boolean): void {
    const node = chosen === undefined ? undefined : scene.nodes.get(chosen);
    const isLoaded = scene.load > 0;
    const isAlone = chosen !== undefined && scene.cuts.size > 0;
    const isSlow = chosen !== undefined && scene.delays.has(chosen);
    const state = [
      chosen,
      isSlow,
      node?.process,
      node?.view?.role,
      scene.cuts.size > 0,
      isLoaded,
      mayAct,
      scene.stage,
    ];
    if (this.#drawn === state.join()) return;
    this.#drawn = state.join();
    this.#bar.hidden = !mayAct;
    const act = (text: string, line: string, key?: string) => {
      const made = button(text, () => this.#run(line), { title: line });
      if (key !== undefined) made.append(' ', html('kbd', {}, key));
      return made;
    };
    const general = [
      act('Set a key', SET_KEY, 'w'),
      act(isLoaded ? 'Stop writing' : 'Keep writing', isLoaded ? 'load off' : 'load on', 'l'),
      ...(scene.cuts.size > 0 ? [act('Heal links', 'heal', 'h')] : []),
      ...(scene.stage >= 8 ? [act('Add a node', 'add', 'a')] : []),
    ];
    if (node === undefined || chosen === undefined) {
      const hint = html(
        'span',
        { class: 'hint' },
        'Click a node or a link, or draw a line across the ring to divide the cluster.',
      );
      this.#bar.replaceChildren(...general, hint);
      return;
    }
    const others = [...scene.nodes.keys()].filter(id => id !== chosen).join(',');
    const isUp = node.process === 'running' || node.process === 'paused';
    const own = [
      isUp ? act('Kill', `kill ${chosen}`, 'k') : act('Restart', `restart ${chosen}`, 'k'),
      ...(node.process === 'running' ? [act('Pause', `pause ${chosen}`, 'p')] : []),
      ...(node.process === 'paused' ? [act('Resume', `resume ${chosen}`, 'p')] : []),
      ...(isAlone || others === '' ? [] : [act('Cut off', `partition ${chosen} | ${others}`, 'c')]),
      isSlow ? act('No delay', `delay ${chosen} 0`, 'd') : act('Delay', `delay ${chosen} 200ms`, 'd'),
      ...(scene.stage >= 8 ? [act('Remove', `remove ${chosen}`, 'r')] : []),
    ];
    this.#bar.replaceChildren(html('strong', {}, chosen), ...own, html('span', { class: 'gap' }), ...general);
  }

  /** Presses the button that has this key. */
  press(key: string): boolean {
    const pressed = [...this.#bar.querySelectorAll('button')].find(
      each => each.querySelector('kbd')?.textContent === key,
    );
    pressed?.click();
    return pressed !== undefined;
  }
}

/** The command of the button "Set a key". The page adds a new value each time. */
export const SET_KEY = 'set /app/db';
