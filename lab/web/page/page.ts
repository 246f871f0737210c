import { parseRoute, type Route } from '../address.ts';
import type { LiveLab } from '../live.ts';
import { Sandbox } from '../sandbox/sandbox.ts';
import type { SceneSource } from '../sandbox/scene.ts';
import { WEB_STAGES } from '../sandbox/stages.ts';
import { button, elementById, html } from './dom.ts';
import { showNotFound, showNotice, showStageWelcome, showWelcome } from './guide.ts';
import { Picture } from './picture.ts';

/** A new cluster runs for this many milliseconds before it is shown, so that it has just elected its first leader. */
const WARM_UP_MS = 1_000;
const CLUSTER_SIZE = 5;
const LAST_STAGE = 8;

/** Creates a cluster. The same seed gives the same cluster. */
function createSandbox(stage: number, seed = 1 + Math.floor(Math.random() * 1e6)): Sandbox {
  const sandbox = new Sandbox({ stage, size: CLUSTER_SIZE, seed });
  sandbox.goTo(WARM_UP_MS);
  return sandbox;
}

const token = new URLSearchParams(location.search).get('token');
const picture = new Picture(createSandbox(LAST_STAGE));
const stageSelect = elementById<HTMLSelectElement>('stage');
let lab: LiveLab | undefined;
/** Counts navigations, so that a view that loads slowly does not replace a later one. */
let latestNavigation = 0;
let currentTabName: string | undefined;

async function connect(secret: string): Promise<void> {
  const { LiveLab } = await import('../live.ts');
  const query = `?token=${encodeURIComponent(secret)}`;
  const events = new EventSource(`live${query}`);
  const execute = async (line: string) =>
    (await fetch(`command${query}`, { method: 'POST', body: line })).text();
  events.onmessage = ({ data }) => {
    const event = JSON.parse(data);
    if (lab === undefined && event.type === 'state') {
      lab = new LiveLab(event.stage, { execute });
      lab.handleEvent(event);
      if (['', '#lab'].includes(location.hash)) void route();
    } else lab?.handleEvent(event);
  };
  events.onerror = () => lab?.onDisconnect();
}

/** The replay of a simulator run. Only the static site includes the simulator. */
interface Replay extends SceneSource {
  readonly description: string;
}

/** Shows a view whose files have been loaded. */
type ShowView = () => void;

/** Runs a seed or a scenario in the simulator. If `startAtMs` is given, the view is paused at that time. */
async function loadReplay(seedOrScenario: number | string, startAtMs: number | undefined): Promise<ShowView> {
  showNotice('The simulation runs. This takes some seconds …');
  await new Promise(resolve => setTimeout(resolve, 50)); // so that the browser shows the notice first
  let replay: Replay;
  try {
    const { Replay: SimulatorReplay } = await import(new URL('simulator.js', document.baseURI).href);
    replay = new SimulatorReplay(seedOrScenario);
  } catch {
    return () =>
      showNotice(
        'This page has no simulator. To build a page with the simulator, run npm run site in a clone of the project.',
      );
  }
  return () => {
    replay.history?.goTo(startAtMs ?? 0);
    picture.show(replay);
    picture.isStopped = startAtMs !== undefined;
    showNotice(replay.description);
  };
}

const TABS = [
  { name: 'lab', text: 'Your lab', opens: ['lab'] },
  { name: 'first-tour', text: 'Begin', opens: ['welcome', 'first-tour', 'votes', 'election'] },
  { name: 'tour-0', text: 'Nine stages', opens: ['tour'] },
  { name: `stage-${LAST_STAGE}`, text: 'Sandbox', opens: ['sandbox'] },
  { name: 'isolated-node-returns', text: 'Stories', opens: ['story'] },
];

/** Shows the view that the URL fragment selects. */
async function route(): Promise<void> {
  const navigation = ++latestNavigation;
  picture.stopUpdatingGuide();
  const { hash } = location;
  const parsed = parseRoute(hash);
  const target = parsed.show === 'welcome' && lab !== undefined ? ({ show: 'lab' } as const) : parsed;
  const tabs = TABS.filter(tab => tab.name !== 'lab' || token !== null).map(tab => {
    const open = () => {
      if (hash === `#${tab.name}`) void route();
      else location.hash = tab.name;
    };
    return button(tab.text, open, { 'aria-current': tab.opens.includes(target.show) ? 'page' : undefined });
  });
  elementById('tabs').replaceChildren(...tabs);
  const previousTabName = currentTabName;
  currentTabName = TABS.find(tab => tab.opens.includes(target.show))?.name;
  elementById('stage-choice').hidden = target.show !== 'sandbox';
  switch (target.show) {
    case 'welcome':
      picture.show(createSandbox(LAST_STAGE), { tables: [], isBeginnerMode: true });
      showWelcome(false);
      return;
    case 'lab':
      if (lab !== undefined) picture.show(lab);
      else if (token === null) picture.show(createSandbox(LAST_STAGE));
      if (lab?.scene.stage === LAST_STAGE && lab.scene.nodes.size === CLUSTER_SIZE) showWelcome(true);
      else if (lab !== undefined) showStageWelcome(lab.scene.stage);
      else
        showNotice(
          token === null
            ? 'This page belongs to no lab. Run npm start, and open the address that it prints.'
            : 'Connecting to your lab …',
        );
      return;
    case 'sandbox':
      stageSelect.value = String(target.stage);
      picture.show(createSandbox(target.stage, target.seed));
      showNotice('These nodes run in your browser. Kill the leader, and see which node follows.');
      return;
    case 'nothing':
      showNotFound(target.name);
      return;
  }
  // The text of another tab would seem to describe this one. Within a tab it stays, and so does the keyboard focus.
  if (currentTabName !== previousTabName) showNotice('Loading …');
  const showView = await loadView(target).catch(() => showLoadError);
  if (navigation !== latestNavigation) return;
  // The previous tour's buttons work during the load, and may have restarted its updates.
  picture.stopUpdatingGuide();
  showView();
}

function showLoadError(): void {
  showNotice(
    'This part of the page cannot be loaded. Start its lab again if that has ended, and reload the page.',
  );
}

/** Loads the files of a tour, game, scenario or replay. */
async function loadView(
  target: Exclude<Route, { show: 'welcome' | 'lab' | 'sandbox' | 'nothing' }>,
): Promise<ShowView> {
  if (target.show === 'film') return loadReplay(target.of, target.at);
  if (target.show === 'votes') {
    const { startVoteGame } = await import('./game-view.ts');
    return () => startVoteGame(picture);
  }
  if (target.show === 'story') {
    const { loadStory } = await import('./story-view.ts');
    return loadStory(picture, target.name);
  }
  const { startElection, startFirstTour, startStageTour } = await import('./walk-view.ts');
  if (target.show === 'first-tour') return () => startFirstTour(picture);
  if (target.show === 'election') return () => startElection(picture, target.name);
  return () => startStageTour(picture, target.stage);
}

stageSelect.append(
  ...WEB_STAGES.map(({ number, title }) => html('option', { value: number }, `${number} · ${title}`)),
);
stageSelect.addEventListener('change', () => {
  location.hash = `stage-${stageSelect.value}`;
});
addEventListener('hashchange', () => {
  // A failing history, and the code that it accuses, may be newer than this page.
  if (location.hash.startsWith('#counterexample-')) location.reload();
  else void route();
});
void route();
if (token !== null) void connect(token);
