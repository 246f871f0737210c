import type { Flight, Scene, SceneNode } from '../../../sim/core/scene.ts';
import { change, html, part, say, svg, termClass } from './dom.ts';

/** The area for the centres of the nodes. The rest of the drawing is for their labels. */
const BOX = { left: 76, right: 444, top: 78, bottom: 372 };
/** The distance from the centre of a node to the end of its links. */
const RIM = 46;
/** Each link has a lane for each direction. This is the distance of a lane from the centre line. */
const LANE = 6;
/** The shortest line that divides the cluster. */
const LEAST_STROKE = 60;
/** The most ticks by which the arc of a timer continues without a new report of the node. */
const TICKS_AHEAD = 4;
/** The part of the way that a message travels on a cut link. */
const GAP = 0.44;
/** At this speed and above, single messages are too fast to see, so the links show rates. */
export const RATES_FROM = 0.4;

interface Point {
  readonly x: number;
  readonly y: number;
}

/** What the ring can do. */
interface RingActs {
  run(line: string): void;
  choose(id: string | undefined): void;
  /** Shows the details of a message. */
  explain(flight: Flight): void;
}

/** A node as it is drawn. */
interface Drawn {
  readonly group: SVGGElement;
  readonly timer: SVGCircleElement;
  readonly id: SVGTextElement;
  readonly term: SVGTextElement;
  readonly caption: SVGTextElement;
}

interface Lane {
  readonly group: SVGGElement;
  readonly whole: SVGLineElement;
  readonly near: SVGLineElement;
  readonly far: SVGLineElement;
  readonly rate: SVGTextElement;
}

/** The nodes in a ring, with their links and messages. */
export class Ring {
  readonly #svg = svg('svg', { id: 'ring', viewBox: '0 0 520 448', 'aria-label': 'Nodes and their links' });
  readonly #acts: RingActs;
  readonly #links = svg('g', { class: 'links' });
  readonly #flights = svg('g', { class: 'flights' });
  readonly #nodes = svg('g', { class: 'nodes' });
  readonly #knife = svg('line', { class: 'knife', visibility: 'hidden' });
  #places: ReadonlyMap<string, Point> = new Map();
  readonly #drawn = new Map<string, Drawn>();
  readonly #lanes = new Map<string, Lane>();
  readonly #flying = new Map<Flight, SVGGElement>();
  readonly #isStill = matchMedia('(prefers-reduced-motion: reduce)');
  #scene: Scene | undefined;
  #version = -1;
  #chosen: string | undefined;

  constructor(acts: RingActs) {
    this.#acts = acts;
    this.#svg.append(this.#links, this.#flights, this.#nodes, this.#knife);
    part('ring').replaceWith(this.#svg);
    this.#listenForKnife();
  }

  get chosen(): string | undefined {
    return this.#chosen;
  }

  choose(id: string | undefined): void {
    this.#chosen = id;
    this.#version = -1;
  }

  /** Moves the keyboard's focus to a node. */
  focus(id: string): void {
    this.#drawn.get(id)?.group.focus();
  }

  draw(scene: Scene, pace: number): void {
    const isOther = scene !== this.#scene;
    if (isOther) this.#forget(scene);
    if (scene.version !== this.#version) {
      this.#version = scene.version;
      this.#arrange(scene);
    }
    for (const [id, drawn] of this.#drawn)
      drawTimer(drawn.timer, scene, scene.nodes.get(id), this.#isStill.matches);
    this.#drawFlights(scene, pace);
    if (pace >= RATES_FROM || this.#svg.classList.contains('fast')) this.#drawRates(scene, pace);
  }

  #forget(scene: Scene): void {
    this.#scene = scene;
    this.#version = -1;
    for (const group of this.#flying.values()) group.remove();
    this.#flying.clear();
  }

  // Nodes.

  #place(id: string): Point {
    return this.#places.get(id) ?? { x: 0, y: 0 };
  }

  /** Many nodes are drawn smaller. */
  get #scale(): number {
    return this.#places.size > 6 ? 0.84 : 1;
  }

  /** Places the nodes in a ring that fills the area. */
  #spread(ids: readonly string[]): void {
    const angles = ids.map((_, at) => ((at / ids.length) * 2 - 0.5) * Math.PI);
    const across = (least: number, most: number, ways: readonly number[]) => {
      const [low, high] = [Math.min(...ways), Math.max(...ways)];
      const isFlat = high - low < 0.01;
      return ways.map(way =>
        isFlat ? (least + most) / 2 : least + ((way - low) / (high - low)) * (most - least),
      );
    };
    const xs = across(BOX.left, BOX.right, angles.map(Math.cos));
    const ys = across(BOX.top, BOX.bottom, angles.map(Math.sin));
    this.#places = new Map(ids.map((id, at) => [id, { x: xs[at] ?? 0, y: ys[at] ?? 0 }]));
  }

  #arrange(scene: Scene): void {
    const ids = [...scene.nodes.keys()];
    this.#spread(ids);
    for (const [id, { group }] of this.#drawn) {
      if (scene.nodes.has(id)) continue;
      group.remove();
      this.#drawn.delete(id);
    }
    for (const node of scene.nodes.values()) this.#drawNode(scene, node);
    const lanes = new Set(ids.flatMap(from => ids.filter(to => to !== from).map(to => `${from} ${to}`)));
    for (const [name, { group }] of this.#lanes) {
      if (lanes.has(name)) continue;
      group.remove();
      this.#lanes.delete(name);
    }
    for (const name of lanes) this.#drawLane(scene, name);
  }

  #drawNode(scene: Scene, node: SceneNode): void {
    const { id, process, view } = node;
    let drawn = this.#drawn.get(id);
    if (drawn === undefined) {
      drawn = this.#makeNode(id);
      this.#drawn.set(id, drawn);
    }
    const { x, y } = this.#place(id);
    const isLeader = view?.role === 'leader';
    const role = roleOf(node);
    const classes = ['node', process, isLeader ? 'leader' : '', termClass(view?.term)];
    if (id === this.#chosen) classes.push('chosen');
    if (scene.remarks.has(id)) classes.push('wrong');
    if (view?.members !== undefined && !(view.voters ?? []).includes(id)) classes.push('learner');
    const vote = view?.votedFor && view.votedFor !== id && !isLeader ? `, voted ${view.votedFor}` : '';
    const away = scene.delays.get(id);
    const caption =
      scene.remarks.get(id) ?? (away === undefined ? `${role}${vote}` : `${role}, ${away} ms away`);
    const term = view?.term ? `term ${view.term}` : '';
    change(drawn.group, {
      class: classes.filter(name => name !== '').join(' '),
      transform: `translate(${x} ${y}) scale(${this.#scale})`,
      'aria-pressed': id === this.#chosen ? 'true' : 'false',
    });
    // These texts are the name of the button, too: the space divides its words.
    say(drawn.id, `${id} `);
    say(drawn.term, `${term} `);
    say(drawn.caption, caption);
    change(drawn.caption, { y: y === BOX.top && !isLeader ? -52 : 62 });
  }

  #makeNode(id: string): Drawn {
    const timer = svg('circle', { class: 'timer', r: 42, pathLength: 100 });
    const drawn = {
      timer,
      id: svg('text', { class: 'id', y: -1 }),
      term: svg('text', { class: 'term', y: 15 }),
      caption: svg('text', { class: 'caption' }),
    };
    const group = svg(
      'g',
      { role: 'button', tabindex: 0, 'data-node': id },
      svg('circle', { class: 'halo', r: 48 }),
      timer,
      svg('circle', { class: 'body', r: 34 }),
      svg('path', { class: 'crown', d: 'M-13-36-16-53-7-46 0-57 7-46 16-53 13-36Z' }),
      svg('path', { class: 'pause', d: 'M-7-9V9M7-9V9' }),
      drawn.id,
      drawn.term,
      drawn.caption,
    );
    const choose = () => this.#acts.choose(this.#chosen === id ? undefined : id);
    group.addEventListener('click', choose);
    group.addEventListener('keydown', event => {
      if (event.key !== 'Enter') return;
      event.preventDefault();
      choose();
    });
    this.#nodes.append(group);
    return { ...drawn, group };
  }

  // Links.

  /** The ends of one direction of a link, between the rims of its nodes. */
  #ends(from: string, to: string, lane = LANE): readonly [Point, Point] {
    const a = this.#place(from);
    const b = this.#place(to);
    const length = Math.hypot(b.x - a.x, b.y - a.y) || 1;
    const x = (b.x - a.x) / length;
    const y = (b.y - a.y) / length;
    const shift = { x: -y * lane, y: x * lane };
    const rim = RIM * this.#scale;
    return [
      { x: a.x + x * rim + shift.x, y: a.y + y * rim + shift.y },
      { x: b.x - x * rim + shift.x, y: b.y - y * rim + shift.y },
    ];
  }

  #drawLane(scene: Scene, name: string): void {
    const [from = '', to = ''] = name.split(' ');
    let lane = this.#lanes.get(name);
    if (lane === undefined) {
      lane = this.#makeLane(from, to);
      this.#lanes.set(name, lane);
    }
    const isCut = scene.cuts.has(name);
    // Both directions are one line, unless one alone is cut.
    const isAlike = isCut === scene.cuts.has(`${to} ${from}`);
    const [a, b] = this.#ends(from, to, isAlike ? 0 : LANE);
    const at = (part: number) => ({ x: a.x + (b.x - a.x) * part, y: a.y + (b.y - a.y) * part });
    const line = (start: Point, end: Point) => ({ x1: start.x, y1: start.y, x2: end.x, y2: end.y });
    // One of the two directions stands for the whole link.
    const isFirst = from < to;
    change(lane.group, {
      class: isCut ? 'lane cut' : 'lane',
      role: isFirst ? 'button' : 'presentation',
      tabindex: isFirst ? 0 : undefined,
      'aria-pressed': isFirst ? String(isCut) : undefined,
    });
    change(lane.whole, line(a, b));
    change(lane.near, line(a, isCut ? at(GAP) : b));
    change(lane.far, isCut ? line(at(1 - GAP), b) : line(b, b));
    change(lane.rate, { x: at(0.27).x, y: at(0.27).y + 3 });
  }

  #makeLane(from: string, to: string): Lane {
    const lane = {
      whole: svg('line', { class: 'reach' }),
      near: svg('line', { class: 'wire' }),
      far: svg('line', { class: 'wire' }),
      rate: svg('text', { class: 'rate' }),
    };
    const title = svg('title', {}, `${from} to ${to}: click to cut this link, or to repair it`);
    const group = svg('g', {}, title, lane.near, lane.far, lane.whole, lane.rate);
    group.addEventListener('click', () => this.#toggle(from, to));
    group.addEventListener('keydown', event => {
      if (event.key !== 'Enter') return;
      event.preventDefault();
      this.#toggle(from, to);
    });
    this.#links.append(group);
    return { ...lane, group };
  }

  /** Cuts both directions of a link, or mends both. */
  #toggle(from: string, to: string): void {
    const isCut = this.#scene?.cuts.has(`${from} ${to}`) || this.#scene?.cuts.has(`${to} ${from}`);
    const verb = isCut ? 'mend' : 'cut';
    this.#acts.run(`${verb} ${from} ${to}`);
    this.#acts.run(`${verb} ${to} ${from}`);
  }

  #drawRates(scene: Scene, pace: number): void {
    const isFast = pace >= RATES_FROM;
    this.#svg.classList.toggle('fast', isFast);
    for (const [name, { near, rate }] of this.#lanes) {
      const [from = '', to = ''] = name.split(' ');
      const count = isFast ? Math.round(scene.rateOf(from, to)) : 0;
      change(near, { 'stroke-width': isFast ? 1.2 + Math.min(4, Math.log2(1 + count) / 2) : undefined });
      say(rate, count > 0 ? `${count}/s` : '');
    }
  }

  // Messages.

  #drawFlights(scene: Scene, pace: number): void {
    const isFast = pace >= RATES_FROM;
    const { now, flights } = scene;
    const seen = new Set(isFast ? [] : flights);
    for (const [flight, group] of this.#flying) {
      if (seen.has(flight)) continue;
      group.remove();
      this.#flying.delete(flight);
    }
    for (const flight of seen) {
      if (!scene.nodes.has(flight.from) || !scene.nodes.has(flight.to)) continue;
      let group = this.#flying.get(flight);
      if (group === undefined) {
        group = drawMessage(flight);
        group.addEventListener('click', () => this.#acts.explain(flight));
        this.#flying.set(flight, group);
        this.#flights.append(group);
      }
      const [a, b] = this.#ends(flight.from, flight.to);
      const done = Math.min(1, Math.max(0, (now - flight.sent) / (flight.arrives - flight.sent)));
      const way = this.#isStill.matches ? 0.4 : done;
      const at = flight.isLost ? Math.min(way, GAP) : way;
      change(group, {
        transform: `translate(${(a.x + (b.x - a.x) * at).toFixed(1)} ${(a.y + (b.y - a.y) * at).toFixed(1)})`,
        opacity: flight.isLost && done > GAP ? (1 - done).toFixed(2) : undefined,
      });
    }
  }

  // The knife: a line across the ring divides the cluster.

  #listenForKnife(): void {
    let start: Point | undefined;
    const at = ({ clientX, clientY }: PointerEvent): Point => {
      const matrix = this.#svg.getScreenCTM()?.inverse();
      const { x, y } = new DOMPoint(clientX, clientY).matrixTransform(matrix);
      return { x, y };
    };
    this.#svg.addEventListener('pointerdown', event => {
      if ((event.target as Element).closest('.node, .lane, .message') === null) start = at(event);
    });
    this.#svg.addEventListener('pointermove', event => {
      if (start === undefined) return;
      const end = at(event);
      if (Math.hypot(end.x - start.x, end.y - start.y) < 8) return;
      this.#svg.setPointerCapture(event.pointerId);
      change(this.#knife, { x1: start.x, y1: start.y, x2: end.x, y2: end.y, visibility: 'visible' });
    });
    const release = (event: PointerEvent, isMeant: boolean) => {
      const from = start;
      start = undefined;
      change(this.#knife, { visibility: 'hidden' });
      if (from !== undefined && isMeant) this.#part(from, at(event));
    };
    this.#svg.addEventListener('pointerup', event => release(event, true));
    this.#svg.addEventListener('pointercancel', event => release(event, false));
  }

  #part(from: Point, to: Point): void {
    if (Math.hypot(to.x - from.x, to.y - from.y) < LEAST_STROKE) return;
    const isLeft = (id: string) => {
      const { x, y } = this.#place(id);
      return (to.x - from.x) * (y - from.y) - (to.y - from.y) * (x - from.x) > 0;
    };
    const ids = [...(this.#scene?.nodes.keys() ?? [])];
    const sides = [ids.filter(isLeft), ids.filter(id => !isLeft(id))];
    if (sides.every(side => side.length > 0))
      this.#acts.run(`partition ${sides.map(side => side.join(',')).join(' | ')}`);
  }
}

function roleOf({ id, process, view }: SceneNode): string {
  if (process !== 'running') return process;
  if (view === undefined) return 'runs';
  if (view.isRemoved) return 'removed';
  if (view.role === 'pre-candidate') return 'asks around';
  const { members, voters = [], old = [] } = view;
  if (members === undefined || voters.includes(id) || old.includes(id)) return view.role;
  return members.includes(id) ? 'learner' : 'waits for a cluster';
}

/** Draws the time until a node asks for votes, as an arc that gets shorter. */
function drawTimer(
  timer: SVGCircleElement,
  scene: Scene,
  node: SceneNode | undefined,
  isStill: boolean,
): void {
  const { elapsed = 0, timeout = 0 } = node?.view?.timer ?? {};
  const isOn = timeout > 0 && node?.process === 'running';
  const since = scene.now - (node?.seenAt ?? 0);
  const waited = elapsed + Math.min(TICKS_AHEAD, since / scene.tick);
  const left = isOn ? Math.max(0, 1 - waited / timeout) * 100 : 0;
  const shown = isStill ? Math.round(left / 10) * 10 : left;
  change(timer, { 'stroke-dasharray': `${shown.toFixed(1)} 100`, visibility: isOn ? undefined : 'hidden' });
}

/** Draws a message. The shape shows its type, and the colour its term. */
function drawMessage(flight: Flight): SVGGElement {
  const group = svg('g', { class: `message ${flight.type} ${termClass(flight.term)}` });
  group.append(...shapeOf(flight), svg('title', {}, titleOf(flight)));
  return group;
}

function shapeOf({ type, entries = 0, granted, pre }: Flight): SVGElement[] {
  const sign = (text: string) => svg('text', { y: 4 }, text);
  switch (type) {
    case 'append':
    case 'replicate': {
      const count = type === 'replicate' ? 1 : entries;
      if (count === 0) return [svg('rect', { class: 'hollow', x: -5, y: -5, width: 10, height: 10, rx: 2 })];
      return [svg('rect', { x: -9, y: -9, width: 18, height: 18, rx: 3 }), sign(String(count))];
    }
    case 'appended':
    case 'replicated':
      return [svg('rect', { x: -4, y: -4, width: 8, height: 8, rx: 2 })];
    case 'append-refused':
      return [svg('rect', { class: 'hollow', x: -8, y: -8, width: 16, height: 16, rx: 3 }), sign('✕')];
    case 'request-vote':
      return [svg('circle', { class: pre ? 'hollow' : '', r: 10 }), sign('?')];
    case 'vote':
      return [svg('circle', { class: pre ? 'hollow' : '', r: 10 }), sign(granted ? '✓' : '✕')];
    case 'install':
      return [svg('rect', { x: -13, y: -9, width: 26, height: 18, rx: 9 }), sign('snap')];
    case 'forward':
    case 'forwarded':
    case 'read-index':
    case 'read-index-answer':
      return [svg('path', { class: type.startsWith('read') ? 'hollow' : '', d: 'M0-7 7 0 0 7-7 0Z' })];
    default:
      return [svg('circle', { class: 'hollow', r: type === 'heartbeat' ? 4.5 : 3 })];
  }
}

const WORDS: Readonly<Record<string, string>> = {
  append: 'entries for the log',
  appended: 'these entries are on my disk',
  'append-refused': 'my log does not match before these entries',
  heartbeat: 'I am still the leader',
  'heartbeat-answer': 'I got your heartbeat',
  'request-vote': 'vote for me',
  vote: 'a vote',
  'timeout-now': 'ask for votes at once',
  install: 'a piece of a snapshot',
  installed: 'I have this much of the snapshot',
  forward: "a client's request, for the leader",
  forwarded: 'the answer for the client',
  'read-index': 'which entry must I have applied to answer a read?',
  'read-index-answer': 'this entry',
  replicate: 'write this',
  replicated: 'it is written',
};

export function titleOf({ type, term, entries, granted, pre }: Flight): string {
  const about = WORDS[type] ?? type;
  const what = type === 'vote' ? `${granted ? 'yes' : 'no'}${pre ? ', if you asked' : ''}` : about;
  const question = pre && type === 'request-vote' ? 'would you vote for me?' : what;
  return `${type}${term ? `, term ${term}` : ''}${entries ? `, ${entries} entries` : ''}: ${question}`;
}

/** The messages of the legend, each with the first and the last stage that has it. */
const LEGEND: readonly (readonly [first: number, last: number, flight: Partial<Flight>, text: string])[] = [
  [5, 8, { type: 'heartbeat' }, 'heartbeat'],
  [2, 3, { type: 'replicate' }, 'change'],
  [2, 3, { type: 'replicated' }, 'written'],
  [4, 8, { type: 'append', entries: 2 }, 'entries'],
  [4, 8, { type: 'appended' }, 'on disk'],
  [6, 8, { type: 'request-vote' }, 'vote for me?'],
  [6, 8, { type: 'vote', granted: true }, 'vote'],
  [2, 8, { type: 'forward' }, 'request'],
];

/** Draws the legend below the ring. */
export function drawLegend(stage: number): void {
  const items = LEGEND.filter(([first, last]) => first <= stage && stage <= last);
  const unsent = { from: '', to: '', sent: 0, arrives: 0, type: 'heartbeat', term: 1 } as const;
  part('legend').replaceChildren(
    ...items.map(([, , flight, text]) => {
      const shape = drawMessage({ ...unsent, ...flight });
      return html('span', {}, svg('svg', { viewBox: '-14 -11 28 22' }, shape), text);
    }),
  );
}
