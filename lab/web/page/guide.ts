import { elementById, html } from './dom.ts';

const guide = elementById('guide');
guide.tabIndex = -1;

const LAB_HINT =
  'The picture shows the processes of your lab. Click a node, and kill it with the button below.';

/** Shows text in the guide pane, and moves the keyboard focus to its main button. */
export function showGuide(...content: readonly (Node | string)[]): void {
  const hadFocus = guide.contains(document.activeElement);
  guide.hidden = content.length === 0;
  guide.replaceChildren(...content);
  const next = ['.main:not(:disabled)', '.ask button:enabled', '.button', 'select']
    .map(selector => guide.querySelector<HTMLElement>(selector))
    .find(element => element !== null);
  // While a step runs there is no such button, so the pane keeps the focus for the next one.
  if (hadFocus) (next ?? guide).focus({ preventScroll: true });
}

/** Shows the introduction, with a button that starts the tour. */
export function showWelcome(isLab: boolean): void {
  const hint = isLab ? LAB_HINT : 'You only need to click. Everything runs in your browser.';
  const summary = 'Five computers keep the same data, even when two fail. Raft is how they agree.';
  const tourLink = html('a', { class: 'button large', href: '#first-tour' }, 'Show me in three minutes');
  showGuide(
    html('p', { class: 'what' }, summary),
    html('p', { class: 'do' }, tourLink),
    html('p', { class: 'aside' }, hint),
  );
}

/** Introduces a lab that is not the cluster of the first tour, with a button that starts the tour of its stage. */
export function showStageWelcome(stage: number): void {
  const tourLink = html(
    'a',
    { class: 'button large', href: `#tour-${stage}` },
    `Take the tour of stage ${stage}`,
  );
  showGuide(
    html('p', { class: 'what' }, `Your lab runs stage ${stage}.`),
    html('p', { class: 'do' }, tourLink),
    html('p', { class: 'aside' }, LAB_HINT),
  );
}

export function showNotFound(name: string): void {
  showNotice(`There is nothing at #${name}. The buttons above lead to everything that there is.`);
}

export function showNotice(text: string): void {
  showGuide(html('p', {}, text));
}
