import './node-globals.ts';
import type { Source } from '../../../sim/core/scene.ts';
import { WEB_STAGES } from '../../../sim/core/stages.ts';
import { type Place, placeOf } from '../address.ts';
import type { LiveLab } from '../live.ts';
import { Sandbox } from '../sandbox.ts';
import { button, html, part } from './dom.ts';
import { greet, showNotice } from './guide.ts';
import { Picture } from './picture.ts';

/** A new cluster runs for this many milliseconds before it is shown, so that it has just elected its first leader. */
const HEAD_START = 1_000;
const SIZE = 5;
const LAST_STAGE = 8;

/** Creates a cluster. The same seed gives the same cluster. */
function sandboxOf(stage: number, seed = 1 + Math.floor(Math.random() * 1e6)): Sandbox {
  const sandbox = new Sandbox({ stage, size: SIZE, seed });
  sandbox.goTo(HEAD_START);
  return sandbox;
}

const token = new URLSearchParams(location.search).get('token');
const picture = new Picture(sandboxOf(LAST_STAGE));
const choice = part<HTMLSelectElement>('stage');
let lab: LiveLab | undefined;

/** Connects to the lab that serves this page. */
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
      lab.hear(event);
      if (['', '#lab'].includes(location.hash)) void route();
    } else lab?.hear(event);
  };
  events.onerror = () => lab?.lose();
}

/** A history of the simulator. Only the static site has the simulator. */
interface Film extends Source {
  /** What is shown, and how it ends. */
  readonly about: string;
}

/** Shows the history of a seed or of a scenario. With a moment to go to, time stands still there. */
async function startFilm(shown: number | string, at: number | undefined): Promise<void> {
  showNotice('The simulation runs. This takes some seconds …');
  await new Promise(resolve => setTimeout(resolve, 50)); // so that the browser shows the notice first
  let film: Film;
  try {
    const { Film: Simulated } = await import(new URL('simulator.js', document.baseURI).href);
    film = new Simulated(shown);
  } catch {
    showNotice(
      'This page has no simulator. To build a page with the simulator, run npm run site in a clone of the project.',
    );
    return;
  }
  film.history?.goTo(at ?? 0);
  picture.show(film);
  picture.isStopped = at !== undefined;
  showNotice(film.about);
}

const TABS = [
  { name: 'lab', text: 'Your lab', opens: ['lab'] },
  { name: 'first-tour', text: 'Begin', opens: ['welcome', 'first-tour', 'votes', 'election'] },
  { name: 'tour-2', text: 'Nine stages', opens: ['tour'] },
  { name: `stage-${LAST_STAGE}`, text: 'Sandbox', opens: ['sandbox'] },
  { name: 'isolated-node-returns', text: 'Stories', opens: ['story'] },
];

/** Shows what the part of the address after # names. */
async function route(): Promise<void> {
  const { hash } = location;
  const named = placeOf(hash);
  const place = named.show === 'welcome' && lab !== undefined ? ({ show: 'lab' } as const) : named;
  const tabs = TABS.filter(tab => tab.name !== 'lab' || token !== null).map(tab => {
    const open = () => {
      if (hash === `#${tab.name}`) void route();
      else location.hash = tab.name;
    };
    return button(tab.text, open, { 'aria-current': tab.opens.includes(place.show) ? 'page' : undefined });
  });
  part('tabs').replaceChildren(...tabs);
  part('stage-choice').hidden = place.show !== 'sandbox';
  switch (place.show) {
    case 'welcome':
      picture.show(sandboxOf(LAST_STAGE), { tables: [], isCalm: true });
      greet(false);
      return;
    case 'lab':
      if (lab !== undefined) picture.show(lab);
      else if (token === null) picture.show(sandboxOf(LAST_STAGE));
      if (lab !== undefined) greet(true);
      else
        showNotice(
          token === null
            ? 'This page belongs to no lab. Run npm start, and open the address that it prints.'
            : 'Connecting to your lab …',
        );
      return;
    case 'sandbox':
      choice.value = String(place.stage);
      picture.show(sandboxOf(place.stage, place.seed));
      showNotice('These nodes run in your browser. Kill the leader, and see which node follows.');
      return;
    case 'film':
      return startFilm(place.of, place.at);
    case 'nothing':
      showNotice(`There is nothing at #${place.name}. The buttons above lead to everything that there is.`);
      return;
  }
  try {
    const start = await load(place);
    if (location.hash === hash) await start(); // or the reader has gone on meanwhile
  } catch {
    showNotice(
      'This part of the page cannot be loaded: its server does not answer. If it was a lab, start it again.',
    );
  }
}

/** Loads what a tour, a game or a scenario needs, and returns what begins it. */
async function load(
  place: Extract<Place, { show: 'first-tour' | 'tour' | 'votes' | 'election' | 'story' }>,
): Promise<() => Promise<void> | void> {
  if (place.show === 'votes') {
    const { startVoteGame } = await import('./game-view.ts');
    return () => startVoteGame(picture);
  }
  if (place.show === 'story') {
    const { startStory } = await import('./story-view.ts');
    return () => startStory(picture, place.name);
  }
  const { startElection, startFirstTour, startStageTour } = await import('./walk-view.ts');
  if (place.show === 'first-tour') return () => startFirstTour(picture);
  if (place.show === 'election') return () => startElection(picture, place.name);
  return () => startStageTour(picture, place.stage);
}

choice.append(
  ...WEB_STAGES.map(({ number, title }) => html('option', { value: number }, `${number} · ${title}`)),
);
choice.addEventListener('change', () => {
  location.hash = `stage-${choice.value}`;
});
addEventListener('hashchange', () => void route());
void route();
if (token !== null) void connect(token);
