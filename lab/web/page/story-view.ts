import { ScenarioPlayer } from '../scenario-play.ts';
import { html } from './dom.ts';
import { showGuide, showNotFound } from './guide.ts';
import type { Picture } from './picture.ts';

/** A scenario that can be opened, as `lab/web/scenarios/index.json` lists it. */
interface Story {
  readonly name: string;
  readonly stage: number;
  readonly title: string;
}

/** The keys that move the selection of a list. A character moves it to the option that begins with it. */
const MOVING_KEY = /^(Arrow.+|Page.+|Home|End|\S)$/;

let stories: readonly Story[] = [];

/** Loads a scenario, and returns a function that shows it. */
export async function loadStory(picture: Picture, name: string): Promise<() => void> {
  if (stories.length === 0) stories = await (await fetch('lab/web/scenarios/index.json')).json();
  const story = stories.find(candidate => candidate.name === name);
  if (story === undefined) return () => showNotFound(name);
  const response = await fetch(`lab/web/scenarios/${name}.txt`);
  const player = new ScenarioPlayer(story.stage, await response.text());
  // Only this part is redrawn as the scenario plays, so that the list of scenarios stays open.
  const progress = html('div');
  let renderedState = '';
  const onRefresh = () => {
    const state = JSON.stringify([player.line, player.failure, player.reads]);
    if (state === renderedState) return;
    renderedState = state;
    progress.replaceChildren(...renderProgress(player));
  };
  return () => {
    picture.show(player, { onRefresh });
    onRefresh();
    showGuide(html('header', {}, html('h2', {}, story.title), renderStoryList()), progress);
  };
}

/** The titles are too long for a closed list, which therefore shows none of them. */
function renderStoryList(): HTMLSelectElement {
  const label = html('option', { selected: true, disabled: true }, 'Other stories');
  const select = html('select', { 'aria-label': 'Scenario' }, label);
  for (const stage of [...new Set(stories.map(story => story.stage))]) {
    const options = stories
      .filter(story => story.stage === stage)
      .map(story => html('option', { value: story.name }, story.title));
    select.append(html('optgroup', { label: `Stage ${stage}` }, ...options));
  }
  // In a closed list, each of these keys would choose a story. In an open one, they only move to it.
  select.addEventListener('keydown', event => {
    const isMove = MOVING_KEY.test(event.key) && !(event.ctrlKey || event.metaKey || event.altKey);
    if (!isMove || select.showPicker === undefined) return;
    event.preventDefault();
    select.showPicker();
  });
  select.addEventListener('change', () => {
    location.hash = select.value;
  });
  return select;
}

/** The current comment of a scenario, its current line and the lines around it, and its reads. */
function renderProgress(player: ScenarioPlayer): HTMLElement[] {
  const { comment, failure = '', hasEnded } = player;
  const reads = player.reads.map(text => html('li', {}, text));
  const readList =
    reads.length === 0 ? [] : [html('ul', { class: 'reads', 'aria-label': 'Reads' }, ...reads)];
  if (hasEnded)
    return [
      html('p', { class: 'seen' }, html('b', { class: 'verdict' }, 'The end.'), ` ${comment}`),
      ...readList,
    ];
  const commands = player.lines
    .map((line, index) => ({ ...line, at: index }))
    .filter(({ command }) => command !== undefined);
  const currentIndex = commands.findIndex(({ at }) => at === player.line);
  const lines = commands
    .slice(Math.max(0, currentIndex - 1), currentIndex + 2)
    .map(({ text, at }) => html('li', { class: at === player.line ? 'it' : undefined }, text));
  const text =
    `${comment} ${failure}`.trim() || 'This is a scenario of the tests. It runs the production code.';
  return [html('p', { class: 'seen' }, text), html('ol', { class: 'lines' }, ...lines), ...readList];
}
