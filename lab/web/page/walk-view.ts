import type { Scene, Source } from '../../../sim/core/scene.ts';
import type { Election } from '../address.ts';
import { ELECTION_TOURS, FIRST_TOUR } from '../first-tour.ts';
import { TOURS } from '../stage-tours.ts';
import type { Question, Table, Tour, TourStep } from '../tour.ts';
import { clusterFor, Walk } from '../walk.ts';
import { ChangesPane } from './changes.ts';
import { button, html } from './dom.ts';
import { showGuide } from './guide.ts';
import { paragraph } from './paragraph.ts';
import type { Picture } from './picture.ts';

/** How fast a tour repeats its steps at the next stage. */
const NEXT_PACE = 0.5;

/** Creates the button that changes the walk. */
type Act = (
  text: string,
  go: () => void,
  attributes?: { class?: string; disabled?: boolean },
) => HTMLButtonElement;

/** The tour of a stage, or the same steps at the next stage. */
export function startStageTour(picture: Picture, stage: number, isNext = false): void {
  const tour = TOURS.find(each => each.stage === stage);
  if (tour === undefined) throw new Error(`stage ${stage} has no tour`);
  const cluster = clusterFor(tour, isNext ? tour.next?.stage : undefined);
  if (isNext) cluster.pace = NEXT_PACE;
  const again = (next: boolean) => startStageTour(picture, stage, next);
  // The commands of a tour are shown like all others.
  const begin = () => new Walk(tour, cluster, line => picture.run(line), isNext);
  show(picture, cluster, begin, (walk, act) => [headOf(tour), ...stagePart(walk, cluster.scene, act, again)]);
}

/** Shows a cluster, and beside it what `draw` says whenever the walk has changed. */
function show(
  picture: Picture,
  source: Source,
  begin: () => Walk,
  draw: (walk: Walk, act: Act) => readonly Node[],
  isCalm = false,
): void {
  let shown = '';
  const act: Act = (text, go, attributes = {}) => {
    const run = () => {
      go();
      look();
    };
    return button(text, run, attributes);
  };
  const changes = isCalm ? new ChangesPane() : undefined;
  const look = () => {
    walk.look();
    changes?.draw(source.scene);
    const state = `${walk.at} ${walk.phase} ${walk.guess}`;
    if (state === shown) return;
    shown = state;
    const content = draw(walk, act);
    if (content.length === 0) return;
    showGuide(...content);
    picture.showTables(tablesOf(walk));
    // Time stands still while beginners read.
    if (isCalm) picture.isStopped = walk.phase !== 'waiting';
  };
  picture.show(source, { onLook: look, tables: [], isCalm });
  const walk = begin();
  look();
}

/** What the current step speaks of. Before stage 4 there are no logs, and nobody is elected. */
function tablesOf({ tour, at }: Walk): readonly Table[] {
  return tour.steps[at]?.look ?? (tour.stage < 4 ? ['keys'] : ['truth', 'logs']);
}

function headOf(tour: Tour): HTMLElement {
  const stages = TOURS.map(({ stage }) =>
    html(
      'a',
      { href: `#tour-${stage}`, 'aria-current': stage === tour.stage ? 'step' : undefined },
      String(stage),
    ),
  );
  return html(
    'header',
    {},
    html('h2', {}, `Stage ${tour.stage}: ${tour.title}`),
    html('nav', { 'aria-label': 'Stages' }, ...stages),
  );
}

function stagePart(walk: Walk, scene: Scene, act: Act, again: (isNext: boolean) => void): Node[] {
  const { tour, at, phase, isNext } = walk;
  const step = tour.steps[at];
  const restart = button('Once more', () => again(false));
  if (isNext) {
    if (phase !== 'seen')
      return [html('p', {}, `The same steps run at stage ${tour.next?.stage} now. Watch …`)];
    const following = TOURS.find(({ stage }) => stage > tour.stage);
    const on = following && [link(`#tour-${following.stage}`, `Go on with stage ${following.stage}`)];
    return [paragraph(tour.next?.seen ?? '', { class: 'seen' }), doing(...(on ?? []), restart)];
  }
  if (step === undefined) {
    const { next } = tour;
    const repeat = next && [
      button(`Repeat this at stage ${next.stage}`, () => again(true), { class: 'main' }),
    ];
    const why = paragraph(tour.why ?? '');
    why.prepend(html('b', {}, 'Why? '));
    return [why, doing(...(repeat ?? []), restart)];
  }
  const place = html('small', {}, `${at + 1} of ${tour.steps.length}`);
  if (phase === 'seen') {
    const text = at + 1 < tour.steps.length ? 'Next' : 'Why?';
    return [
      seenIn(step, walk),
      doing(
        act(text, () => walk.next(), { class: 'main' }),
        place,
      ),
    ];
  }
  const intro = at === 0 && phase === 'to do' ? `${tour.intro} ` : '';
  const acts =
    phase === 'to do'
      ? [
          act('Do it', () => walk.do(), { class: 'main', disabled: !walk.mayDo }),
          ...walk.commands(scene).map(line => html('code', {}, line)),
        ]
      : [
          html('span', { class: 'wait' }, 'Watch …'),
          act('Do it again', () => walk.do(), { class: 'quiet' }),
          button('Restart the tour', () => again(false), { class: 'quiet' }),
        ];
  return [paragraph(`${intro}${step.text}`), questionFor(step.ask, walk, act), doing(...acts, place)];
}

const doing = (...content: readonly Node[]) => html('p', { class: 'do' }, ...content);

const link = (href: string, text: string, kind = 'button') => html('a', { class: kind, href }, text);

// The tours for people who have never heard of Raft.

/** The first tour. Each chapter has a cluster of its own. */
export function startFirstTour(picture: Picture, chapter = 0): void {
  const tour = FIRST_TOUR[chapter];
  if (tour === undefined) {
    showEnd(picture);
    return;
  }
  const done = FIRST_TOUR.slice(0, chapter).reduce((sum, { steps }) => sum + steps.length, 0);
  const all = FIRST_TOUR.reduce((sum, { steps }) => sum + steps.length, 0);
  startReading(picture, tour, { done, all, onEnd: () => startFirstTour(picture, chapter + 1) });
}

/** An election that the game refers to. It ends where the game begins. */
export function startElection(picture: Picture, name: Election): void {
  const tour = ELECTION_TOURS[name];
  const toVotes = () => {
    location.hash = 'votes';
  };
  startReading(picture, tour, { done: 0, all: tour.steps.length, onEnd: toVotes });
}

interface Reading {
  /** The number of steps before this tour, and of all steps. */
  readonly done: number;
  readonly all: number;
  readonly onEnd: () => void;
}

function startReading(picture: Picture, tour: Tour, { done, all, onEnd }: Reading): void {
  const cluster = clusterFor(tour);
  const begin = () => new Walk(tour, cluster, line => cluster.execute(line));
  const draw = (walk: Walk, act: Act): Node[] => {
    const step = tour.steps[walk.at];
    if (step === undefined) {
      onEnd();
      return [];
    }
    const place = html('small', {}, `${done + walk.at + 1} of ${all}`);
    const head = html('header', {}, html('h2', {}, tour.title), place);
    if (walk.phase === 'seen')
      return [head, seenIn(step, walk), doing(act('Next', () => walk.next(), { class: 'main' }))];
    const intro = walk.at === 0 ? [paragraph(tour.intro)] : [];
    const acts =
      walk.phase === 'waiting'
        ? html('span', { class: 'wait' }, 'Watch the picture …')
        : act('Do it', () => walk.do(), { class: 'main', disabled: !walk.mayDo });
    return [head, ...intro, paragraph(step.text), questionFor(step.ask, walk, act), doing(acts)];
  };
  show(picture, cluster, begin, draw, true);
}

function questionFor({ text, answers }: Question, walk: Walk, act: Act): HTMLElement {
  const isOpen = walk.phase === 'to do';
  const choices = answers.map((answer, at) => {
    const choose = () => {
      walk.guess = at;
    };
    const made = act(answer, choose, { disabled: !isOpen });
    made.setAttribute('aria-pressed', String(walk.guess === at));
    return made;
  });
  return html('div', { class: 'ask', role: 'group', 'aria-label': text }, html('p', {}, text), ...choices);
}

/** What has happened, and whether the reader predicted it. */
function seenIn({ ask: { answers, right }, seen }: TourStep, { guess }: Walk): HTMLElement {
  const text = paragraph(seen, { class: 'seen' });
  const verdict = guess === right ? 'As you said.' : `Not quite. The answer is: ${answers[right]}.`;
  text.prepend(html('b', { class: 'verdict' }, verdict), ' ');
  return text;
}

/** What the first tour has shown, and the question that it leaves open. */
function showEnd(picture: Picture): void {
  picture.showTables([]);
  const points = [
    'A change is committed when a majority has it, here three of five. Then it cannot be lost.',
    'A change that only a minority has is undecided: a majority may still get it, or it is removed. No program was told that it is done.',
    'Each election begins a new term. Each computer has one vote in it, and the votes of a majority are needed to lead.',
  ];
  showGuide(
    html('header', {}, html('h2', {}, 'What you have seen')),
    html('ul', {}, ...points.map(point => html('li', {}, ...paragraph(point).childNodes))),
    html('p', {}, 'One question is left. Could two computers lead in the same term?'),
    doing(link('#votes', 'Try to make it happen', 'button large')),
  );
}
