import { type Happening, type Scene, type Source, truthOf } from '../../../sim/core/scene.ts';
import { shortened } from '../../../src/wire/text.ts';
import type { Table } from '../tour.ts';
import { USUAL_RULES } from '../usual-rules.ts';
import { Actions, SET_KEY, TimeBar } from './controls.ts';
import { part, say } from './dom.ts';
import { HappeningsPane, KeysPane, LogsPane } from './panes.ts';
import { drawLegend, RATES_FROM, Ring, titleOf } from './ring.ts';
import type { RulePane } from './rule.ts';

/** Milliseconds between two drawings of the panes beside the ring while time passes. */
const PANES_EVERY = 60;
/** Milliseconds between two frames: when no message moves, and when nobody has touched the page for a while. */
const STILL_FRAME = 200;
const QUIET_FRAME = 150;
/** Milliseconds without a touch after which fewer frames are drawn, and after which the time of a simulated cluster stops. */
const QUIET = 20_000;
const LONELY = 180_000;
/** An answer with at most this many lines disappears after this many milliseconds. */
const SHORT = 3;
const SHORT_STAYS = 6_000;
/** Characters of a command that are repeated above its answer. */
const MOST_REPEATED = 200;

const VALUES = ['pg', 'mysql', 'oracle', 'sqlite', 'redis', 'kafka'];

const TABLES: readonly Table[] = ['keys', 'logs', 'changes', 'terms', 'truth'];

interface Showing {
  /** Called several times a second. */
  readonly onLook?: () => void;
  /** What the text beside the ring speaks of. A small screen shows it first. */
  readonly tables?: readonly Table[];
  /** Whether nothing else is shown, since the text is for beginners. */
  readonly isCalm?: boolean;
}

/** The picture of a cluster, with all panes and controls. It shows one source at a time. */
export class Picture {
  #source: Source;
  #onLook = () => {};
  readonly #ring: Ring;
  readonly #time: TimeBar;
  readonly #actions: Actions;
  readonly #logs = new LogsPane();
  readonly #keys = new KeysPane(line => void this.run(line));
  readonly #happenings = new HappeningsPane();
  /** Loaded when it is needed, since beginners see no code. */
  #rule: Promise<RulePane> | undefined;
  #before = performance.now();
  #touched = performance.now();
  /** When the panes were drawn. */
  #drawnAt = 0;
  #version = -1;
  #scene: Scene | undefined;
  #values = 0;
  #isCalm = false;

  constructor(source: Source) {
    this.#source = source;
    this.#ring = new Ring({
      run: line => void this.run(line),
      choose: id => this.#choose(id),
      explain: flight => {
        this.#time.isStopped = this.#source.history !== undefined;
        void this.#showRule({ at: flight.sent, news: 'told', text: titleOf(flight), rule: flight.rule });
      },
    });
    this.#time = new TimeBar(() => this.#source);
    this.#actions = new Actions(line => void this.run(line));
    this.#listen();
    requestAnimationFrame(this.#draw);
  }

  show(source: Source, { onLook = () => {}, tables, isCalm = false }: Showing = {}): void {
    this.#source = source;
    this.#onLook = onLook;
    // Somebody has asked for it, so its time passes, however long nobody has touched the page before.
    this.#touched = performance.now();
    this.#time.isStopped = false;
    this.#isCalm = isCalm;
    this.showTables(tables);
    this.#choose(undefined);
    this.#answer('');
    part('prompt').hidden = source.execute === undefined;
  }

  /** Says what the text speaks of now; undefined if there is no text. */
  showTables(tables: readonly Table[] | undefined): void {
    const { classList } = document.body;
    classList.toggle('guided', tables !== undefined);
    classList.toggle('calm', this.#isCalm);
    // Beginners act with the buttons of the text. A link that they cut by accident would change the story.
    part('ring').parentElement?.toggleAttribute('inert', this.#isCalm);
    classList.toggle('plain', this.#isCalm && this.#source.scene.stage < 4);
    for (const table of TABLES) classList.toggle(`with-${table}`, tables?.includes(table) === true);
    this.#version = -1; // a table that appears has another width
  }

  get isStopped(): boolean {
    return this.#time.isStopped;
  }

  set isStopped(isStopped: boolean) {
    this.#time.isStopped = isStopped;
  }

  #choose(id: string | undefined): void {
    this.#ring.choose(id);
    this.#version = -1;
    this.#drawActions();
  }

  #drawActions(): void {
    const { scene, execute } = this.#source;
    this.#actions.draw(scene, this.#ring.chosen, execute !== undefined);
  }

  /** Runs a command, and shows the answer. */
  async run(line: string): Promise<void> {
    const command = line === SET_KEY ? `${SET_KEY} ${VALUES[this.#values++ % VALUES.length]}` : line;
    const head = `› ${shortened(command, MOST_REPEATED)}`;
    const isWaiting = this.#time.isStopped && this.#source.history !== undefined;
    this.#answer(
      isWaiting
        ? `${head}\nTime stands still. The answer comes when it goes on: space, or → step by step.`
        : head,
    );
    const text = await this.#source.execute?.(command);
    if (text === undefined) return;
    const shown = `${head}\n${text}`;
    this.#answer(shown);
    // A short answer disappears by itself. A table stays until it is closed.
    const hide = () => {
      if (part('answer').textContent === shown) this.#answer('');
    };
    if (shown.length < SHORT * 100 && shown.split('\n').length <= SHORT) setTimeout(hide, SHORT_STAYS);
  }

  #answer(text: string): void {
    say(part('answer'), text);
    part('answer-card').hidden = text === '';
  }

  readonly #draw = (now: number): void => {
    const passed = now - this.#before;
    this.#before = now;
    const { history, isStory = false } = this.#source;
    if (history !== undefined && now - this.#touched > LONELY) this.#time.isStopped = true;
    if (!this.#time.isStopped) this.#source.pass(passed);
    const { scene, pace } = this.#source;
    this.#ring.draw(scene, this.#time.isStopped || isStory ? 0 : pace);
    const isNew = scene !== this.#scene || scene.version !== this.#version;
    const isMoving = !this.#time.isStopped && (isStory || pace < RATES_FROM);
    if (this.#time.isStopped || now - this.#drawnAt > PANES_EVERY) {
      this.#drawnAt = now;
      if (isNew) this.#drawPanes(scene);
      this.#onLook();
    }
    this.#time.draw(scene);
    const next = () => requestAnimationFrame(this.#draw);
    const untouched = now - this.#touched;
    if (untouched < (isMoving ? QUIET : STILL_FRAME)) next();
    else setTimeout(next, isMoving ? QUIET_FRAME : STILL_FRAME);
  };

  #drawPanes(scene: Scene): void {
    const { history } = this.#source;
    if (scene.stage !== this.#scene?.stage) drawLegend(scene.stage);
    this.#scene = scene;
    this.#version = scene.version;
    this.#logs.draw(scene);
    const hasKeys =
      this.#source.execute !== undefined || [...scene.nodes.values()].some(({ view }) => view?.size);
    document.body.classList.toggle('keyless', !hasKeys);
    this.#keys.draw(scene);
    this.#happenings.draw(scene, {
      goTo: history && (at => this.#goTo(at)),
      show: happening => void this.#showRule(happening),
    });
    const latest = scene.happenings.findLast(({ rule, news }) => rule !== undefined || news in USUAL_RULES);
    part('rule-card').hidden = latest === undefined;
    if (latest !== undefined && !this.#isCalm) void this.#showRule(latest);
    say(part('truth'), truthOf(scene));
    this.#drawActions();
  }

  async #showRule(happening: Happening): Promise<void> {
    this.#rule ??= import('./rule.ts').then(({ RulePane: Pane }) => new Pane());
    await (await this.#rule).show(happening);
  }

  #goTo(at: number): void {
    this.#time.isStopped = true;
    this.#source.history?.goTo(at);
  }

  #listen(): void {
    const line = part<HTMLInputElement>('line');
    part('prompt').addEventListener('submit', event => {
      event.preventDefault();
      if (line.value.trim() !== '') void this.run(line.value);
      line.value = '';
    });
    part('answer-close').addEventListener('click', () => this.#answer(''));
    document.addEventListener('keydown', event => this.#press(event));
    part('help').addEventListener('click', help);
    for (const touch of ['pointermove', 'pointerdown', 'keydown', 'input', 'scroll'])
      addEventListener(touch, () => this.#touch(), { passive: true, capture: true });
  }

  #touch(): void {
    this.#touched = performance.now();
  }

  #press(event: KeyboardEvent): void {
    const { key, target } = event;
    const isSlider = target instanceof HTMLInputElement && target.type === 'range';
    const isTyping = (target instanceof HTMLInputElement && !isSlider) || target instanceof HTMLSelectElement;
    if (key === 'Escape') {
      this.#answer('');
      this.#choose(undefined);
    }
    if (isTyping || event.ctrlKey || event.metaKey || event.altKey) return;
    if (key === '?') help();
    else if (this.#isCalm || (isSlider && key.startsWith('Arrow')) || !this.#shortcut(key, target)) return;
    event.preventDefault();
  }

  /** Does what a key stands for. Returns false if it stands for nothing. */
  #shortcut(key: string, target: EventTarget | null): boolean {
    if (key === ' ' && !(target instanceof HTMLButtonElement)) this.#time.toggle();
    else if (key === 'ArrowRight') this.#time.step();
    else if (key === 'ArrowLeft') this.#time.back();
    else if (key === '-' || key === '+') this.#time.change(key === '+' ? 1 : -1);
    else if (/^[1-9]$/.test(key)) this.#pick(Number(key) - 1);
    else if (key === ':' || key === '/') part('line').focus();
    else return this.#actions.press(key);
    return true;
  }

  #pick(at: number): void {
    const id = [...this.#source.scene.nodes.keys()][at];
    if (id === undefined) return;
    this.#choose(id);
    this.#ring.focus(id);
  }
}

async function help(): Promise<void> {
  const { showHelp } = await import('./help.ts');
  showHelp();
}
