import { existsSync } from 'node:fs';
import type { Browser, Page, Route } from 'playwright-core';

/** The usual paths of Chromium-based browsers. */
const BROWSER_PATHS = [
  process.env.CHROMIUM ?? '',
  '/usr/bin/chromium',
  '/usr/bin/chromium-browser',
  '/usr/bin/google-chrome',
  '/Applications/Google Chrome.app/Contents/MacOS/Google Chrome',
];

/** The browser that is installed here, if one is. */
export const CHROMIUM = BROWSER_PATHS.find(path => path !== '' && existsSync(path));

export const NO_BROWSER = 'needs a browser: install chromium, or name one in CHROMIUM';

export async function openBrowser(): Promise<Browser> {
  if (CHROMIUM === undefined) throw new Error(NO_BROWSER);
  // Loading Playwright takes most of a second, which a run without the long tests should not pay.
  const { chromium } = await import('playwright-core');
  // Chromium's sandbox does not work as root, which is the usual user in containers.
  const args = process.getuid?.() === 0 ? ['--no-sandbox'] : [];
  // Without subpixel antialiasing, text looks the same on every screen, and screenshots are smaller.
  return chromium.launch({ executablePath: CHROMIUM, args: [...args, '--disable-lcd-text'] });
}

export interface PageOptions {
  /** Multiplies the page's clock rate, so that tests need not wait for slow motion. */
  readonly speed?: number;
  /** For tests of idling: time passes only through `page.clock`, and the page gets no input but the test's. */
  readonly hasManualClock?: boolean;
}

/**
 * Scales the clock, and moves the pointer once a minute on that clock. The page pauses its simulation after three minutes
 * without input, which would otherwise limit every wait.
 */
const clockScript = (speed: number) => `{
  const now = performance.now.bind(performance);
  const nextFrame = requestAnimationFrame;
  let movedAt = 0;
  performance.now = () => now() * ${speed};
  requestAnimationFrame = draw => nextFrame(at => {
    if (performance.now() - movedAt > 60_000) {
      movedAt = performance.now();
      dispatchEvent(new PointerEvent('pointermove'));
    }
    draw(at * ${speed});
  });
}`;

/** Seeds `Math.random` again for each view, so that its clusters do not depend on the tests that ran before. */
const SEEDED_RANDOM_SCRIPT = `{
  let state = 1;
  addEventListener('hashchange', () => { state = 1; });
  Math.random = () => (state = (state * 48_271) % 2_147_483_647) / 2_147_483_647;
}`;

/** Opens a page, and collects its errors and content security policy violations. */
export async function openPage(
  browser: Browser,
  address: string,
  { speed = 1, hasManualClock = false }: PageOptions = {},
): Promise<{ page: Page; faults: string[] }> {
  const page = await browser.newPage({ viewport: { width: 1280, height: 720 } });
  const faults: string[] = [];
  page.on('pageerror', error => faults.push(error.message));
  page.on('console', message => {
    if (message.type() === 'error') faults.push(message.text());
  });
  // This must expire before the timeout of a test, since only its error says what was awaited.
  page.setDefaultTimeout(100_000);
  await page.addInitScript({ content: SEEDED_RANDOM_SCRIPT });
  if (hasManualClock) {
    // The installed clock runs until it is paused, and cannot be paused in its past.
    await page.clock.install({ time: 0 });
    await page.clock.pauseAt(3_600_000);
  } else await page.addInitScript({ content: clockScript(speed) });
  await page.goto(address);
  return { page, faults };
}

/** Stalls the first request that matches `url`. The returned function waits for that request. */
export async function stallRequest(page: Page, url: string): Promise<() => Promise<Route>> {
  let onStalled: ((route: Route) => void) | undefined;
  const stalled = new Promise<Route>(resolve => {
    onStalled = resolve;
  });
  await page.route(url, async route => {
    if (onStalled === undefined) return route.continue();
    onStalled(route);
    onStalled = undefined;
  });
  return () => stalled;
}
