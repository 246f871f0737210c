import { type Election, LESSONS, STAGES } from '../address.ts';
import { ELECTION_TOURS, FIRST_TOUR } from '../first-tour.ts';
import { Sandbox } from '../sandbox/sandbox.ts';
import type { SceneSource } from '../sandbox/scene.ts';
import { INTRODUCTIONS, type Introduction } from '../stage-introductions.ts';
import { TOURS } from '../stage-tours.ts';
import type { Question, Tour, TourStep } from '../tour.ts';
import { clusterFor, HEAD_START_MS, TourProgress } from '../walk.ts';
import { ChangesPane } from './changes.ts';
import { button, html } from './dom.ts';
import { showGuide } from './guide.ts';
import { paragraph } from './paragraph.ts';
import type { Picture } from './picture.ts';

/** How fast a tour repeats its steps at the next stage. */
const NEXT_STAGE_PACE = 0.5;

/** Creates the button that advances the tour. */
type ButtonFactory = (
  text: string,
  onClick: () => void,
  attributes?: { class?: string; disabled?: boolean },
) => HTMLButtonElement;

/** The tour of a stage, or the same steps at the next stage. */
export function startStageTour(picture: Picture, stage: number, isNextStage = false): void {
  const introduction = INTRODUCTIONS.find(candidate => candidate.stage === stage);
  if (introduction !== undefined) {
    showIntroduction(picture, introduction);
    return;
  }
  const tour = TOURS.find(candidate => candidate.stage === stage);
  if (tour === undefined) throw new Error(`stage ${stage} has no tour`);
  const cluster = clusterFor(tour, isNextStage ? tour.next?.stage : undefined);
  if (isNextStage) cluster.pace = NEXT_STAGE_PACE;
  const restartTour = (next: boolean) => startStageTour(picture, stage, next);
  const createWalk = () => new TourProgress(tour, cluster, picture, isNextStage);
  showWalk(picture, cluster, createWalk, (walk, makeButton) => [
    renderHeader(tour),
    ...(walk.isRewound ? [renderRewindNotice(walk, makeButton)] : []),
    ...renderStageStep(walk, makeButton, restartTour),
  ]);
}

function showIntroduction(picture: Picture, introduction: Introduction): void {
  const { stage, text, whatBreaks } = introduction;
  const server = new Sandbox({ stage, size: 1, seed: 1 });
  server.goTo(HEAD_START_MS);
  picture.show(server, { tables: ['keys', 'replies'], isHandsOn: true });
  showGuide(
    renderHeader(introduction),
    paragraph(text),
    paragraph(whatBreaks),
    actionRow(link(`#tour-${stage + 1}`, `Go on with stage ${stage + 1}`), lessonLink(stage)),
  );
}

/** Shows a cluster, and redraws the guide text with `draw` whenever the tour changes. */
function showWalk(
  picture: Picture,
  source: SceneSource,
  createWalk: () => TourProgress,
  draw: (walk: TourProgress, makeButton: ButtonFactory) => readonly Node[],
  isBeginnerMode = false,
): void {
  let renderedState = '';
  const makeButton: ButtonFactory = (text, onClick, attributes = {}) => {
    const run = () => {
      onClick();
      refresh();
    };
    return button(text, run, attributes);
  };
  const changes = isBeginnerMode ? new ChangesPane() : undefined;
  const refresh = () => {
    walk.checkOutcome();
    changes?.draw(source.scene);
    const { stepIndex, phase, guess, isRewound } = walk;
    const state = JSON.stringify([stepIndex, phase, guess, isRewound, phase === 'to do' && walk.commands]);
    if (state === renderedState) return;
    renderedState = state;
    const content = draw(walk, makeButton);
    if (content.length === 0) return;
    showGuide(...content);
    picture.showTables(walk.tables);
    // The simulation is paused while beginners read.
    if (isBeginnerMode) picture.isStopped = walk.phase !== 'waiting';
  };
  picture.show(source, { onRefresh: refresh, tables: [], isBeginnerMode });
  const walk = createWalk();
  refresh();
}

function renderHeader(tour: Pick<Tour, 'stage' | 'title'>): HTMLElement {
  const stages = STAGES.map(stage => {
    const current = stage === tour.stage ? 'step' : undefined;
    return html('a', { href: `#tour-${stage}`, 'aria-current': current }, String(stage));
  });
  const title = html('h2', {}, `Stage ${tour.stage}: ${tour.title}`);
  return html('header', {}, title, html('nav', { 'aria-label': 'Stages' }, ...stages));
}

function renderRewindNotice(walk: TourProgress, makeButton: ButtonFactory): HTMLElement {
  return html(
    'p',
    { class: 'rewound', role: 'status' },
    html('b', {}, 'An earlier moment is shown.'),
    'A command here rewinds the tour too.',
    makeButton('Skip ahead', () => walk.catchUp()),
  );
}

function renderStageStep(
  walk: TourProgress,
  makeButton: ButtonFactory,
  restartTour: (isNextStage: boolean) => void,
): Node[] {
  const { tour, stepIndex: index, phase, isNextStage, isRewound } = walk;
  const step = tour.steps[index];
  // Outcomes and commands would contradict the picture of an earlier moment.
  const unlessRewound = (...content: Node[]) => (isRewound ? [] : content);
  const restart = button('Once more', () => restartTour(false));
  if (isNextStage) {
    if (phase !== 'seen')
      return [html('p', {}, `The same steps run at stage ${tour.next?.stage} now. Watch …`)];
    const nextTour = TOURS.find(({ stage }) => stage > tour.stage);
    const links = nextTour ? [link(`#tour-${nextTour.stage}`, `Go on with stage ${nextTour.stage}`)] : [];
    const outcome = paragraph(tour.next?.outcome ?? '', { class: 'seen' });
    return [...unlessRewound(outcome), actionRow(...links, restart)];
  }
  if (step === undefined) {
    const { next } = tour;
    const repeat = next && [
      button(`Repeat this at stage ${next.stage}`, () => restartTour(true), { class: 'main' }),
    ];
    const reason = paragraph(tour.why ?? '');
    reason.prepend(html('b', {}, 'Why? '));
    return [reason, actionRow(...(repeat ?? []), restart, lessonLink(tour.stage))];
  }
  const stepCounter = html('small', {}, `${index + 1} of ${tour.steps.length}`);
  if (phase === 'seen') {
    const text = index + 1 < tour.steps.length ? 'Next' : 'Why?';
    const nextButton = makeButton(text, () => walk.nextStep(), { class: 'main' });
    return [...unlessRewound(renderOutcome(step, walk)), actionRow(nextButton, stepCounter)];
  }
  const intro = index === 0 && phase === 'to do' ? `${tour.intro} ` : '';
  const actions =
    phase === 'to do'
      ? [
          makeButton('Do it', () => walk.runStep(), { class: 'main', disabled: !walk.canRunStep }),
          ...unlessRewound(...walk.commands.map(line => html('code', {}, line))),
          ...(index === 0 ? [lessonLink(tour.stage)] : []),
        ]
      : [
          html('span', { class: 'wait' }, 'Watch …'),
          makeButton('Do it again', () => walk.repeatStep(), { class: 'quiet' }),
          button('Restart the tour', () => restartTour(false), { class: 'quiet' }),
        ];
  return [
    paragraph(`${intro}${step.text}`),
    renderQuestion(step.question, walk, makeButton),
    actionRow(...actions, stepCounter),
  ];
}

const actionRow = (...content: readonly Node[]) => html('p', { class: 'do' }, ...content);

const link = (href: string, text: string, kind = 'button') => html('a', { class: kind, href }, text);

const lessonLink = (stage: number) =>
  html('a', { href: `lab/web/chapters/${LESSONS[stage]}.html`, target: '_blank' }, 'Read the lesson');

// The tours for people who have never heard of Raft.

/** The first tour. Each chapter has a cluster of its own. */
export function startFirstTour(picture: Picture, chapter = 0): void {
  const tour = FIRST_TOUR[chapter];
  if (tour === undefined) {
    showEnd(picture);
    return;
  }
  const stepsBefore = FIRST_TOUR.slice(0, chapter).reduce((sum, { steps }) => sum + steps.length, 0);
  const totalSteps = FIRST_TOUR.reduce((sum, { steps }) => sum + steps.length, 0);
  startBeginnerTour(picture, tour, {
    stepsBefore,
    totalSteps,
    onEnd: () => startFirstTour(picture, chapter + 1),
  });
}

/** Starts an election tour that the voting game links to, and returns to the game afterwards. */
export function startElection(picture: Picture, name: Election): void {
  const tour = ELECTION_TOURS[name];
  const returnToVoteGame = () => {
    location.hash = 'votes';
  };
  startBeginnerTour(picture, tour, {
    stepsBefore: 0,
    totalSteps: tour.steps.length,
    onEnd: returnToVoteGame,
  });
}

interface ReadingProgress {
  /** The number of steps in earlier chapters, and in all chapters together. */
  readonly stepsBefore: number;
  readonly totalSteps: number;
  readonly onEnd: () => void;
}

function startBeginnerTour(picture: Picture, tour: Tour, progress: ReadingProgress): void {
  const { stepsBefore, totalSteps, onEnd } = progress;
  const cluster = clusterFor(tour);
  const createWalk = () => new TourProgress(tour, cluster, picture);
  const draw = (walk: TourProgress, makeButton: ButtonFactory): Node[] => {
    const step = tour.steps[walk.stepIndex];
    if (step === undefined) {
      onEnd();
      return [];
    }
    const stepCounter = html('small', {}, `${stepsBefore + walk.stepIndex + 1} of ${totalSteps}`);
    const head = html('header', {}, html('h2', {}, tour.title), stepCounter);
    if (walk.phase === 'seen') {
      const nextButton = makeButton('Next', () => walk.nextStep(), { class: 'main' });
      return [head, renderOutcome(step, walk), actionRow(nextButton)];
    }
    const intro = walk.stepIndex === 0 ? [paragraph(tour.intro)] : [];
    const actions =
      walk.phase === 'waiting'
        ? html('span', { class: 'wait' }, 'Watch the picture …')
        : makeButton('Do it', () => walk.runStep(), { class: 'main', disabled: !walk.canRunStep });
    const question = renderQuestion(step.question, walk, makeButton);
    return [head, ...intro, paragraph(step.text), question, actionRow(actions)];
  };
  showWalk(picture, cluster, createWalk, draw, true);
}

function renderQuestion(question: Question, walk: TourProgress, makeButton: ButtonFactory): HTMLElement {
  const { text, answers } = question;
  const isOpen = walk.phase === 'to do';
  const choices = answers.map((choice, index) => {
    const element = makeButton(choice, () => walk.answer(index), { disabled: !isOpen });
    element.setAttribute('aria-pressed', String(walk.guess === index));
    return element;
  });
  return html(
    'div',
    { class: 'ask', role: 'group', 'aria-label': text },
    html('p', {}, text),
    html('div', { class: 'answers' }, ...choices),
  );
}

/** The result of a step, and whether the reader predicted it. */
function renderOutcome({ question, outcome }: TourStep, { guess }: TourProgress): HTMLElement {
  const { answers, correctIndex } = question;
  const text = paragraph(outcome, { class: 'seen' });
  const verdict =
    guess === correctIndex ? 'As you said.' : `Not quite. The answer is: ${answers[correctIndex]}.`;
  text.prepend(html('b', { class: 'verdict' }, verdict), ' ');
  return text;
}

/** Shows the first tour's summary and closing question. */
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
    actionRow(link('#votes', 'Try to make it happen', 'button large')),
  );
}
