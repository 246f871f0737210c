/**
 * A browser drops the focus to the body when its element is removed, hidden or disabled, and a user of the keyboard or
 * of a screen reader then starts over. This moves it to the open dialog, or else to the heading, which names the key.
 */
export function keepFocusIn(root: HTMLElement): void {
  let focused: Element | undefined;
  root.addEventListener('focusin', ({ target }) => {
    focused = target as Element;
  });
  new MutationObserver(() => {
    if (focused === undefined || (focused.checkVisibility() && !focused.matches(':disabled'))) return;
    const fallback = root.querySelector<HTMLElement>('dialog[open] .dialog-body') ?? root.querySelector('h1');
    if (fallback === null) return;
    if (!fallback.hasAttribute('tabindex')) fallback.tabIndex = -1;
    fallback.focus({ preventScroll: true });
  }).observe(root, { subtree: true, childList: true, attributeFilter: ['disabled'] });
}
