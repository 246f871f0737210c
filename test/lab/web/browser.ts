import { existsSync } from 'node:fs';
import { type Browser, chromium, type Page } from 'playwright-core';
import { slowdownFactor } from '../../../sim/deadline.ts';

/** Where systems keep a browser of the kind that the tests can drive. */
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

export function openBrowser(): Promise<Browser> {
  if (CHROMIUM === undefined) throw new Error(NO_BROWSER);
  // Chromium refuses its sandbox to root, as which containers run.
  const args = process.getuid?.() === 0 ? ['--no-sandbox'] : [];
  // Letters without colours at their edges look alike on every screen, and make smaller pictures.
  return chromium.launch({ executablePath: CHROMIUM, args: [...args, '--disable-lcd-text'] });
}

/**
 * A page of its own, and whatever goes wrong in it: errors, and what its own policy forbids. `speed`: how many times faster the clock
 * of the page runs, so that nobody waits for slow motion.
 */
export async function openPage(
  browser: Browser,
  address: string,
  speed = 1,
): Promise<{ page: Page; faults: string[] }> {
  const page = await browser.newPage({ viewport: { width: 1280, height: 720 } });
  const faults: string[] = [];
  page.on('pageerror', error => faults.push(error.message));
  page.on('console', message => {
    if (message.type() === 'error') faults.push(message.text());
  });
  page.setDefaultTimeout(60_000 * slowdownFactor());
  const fastClockScript = `{
    const now = performance.now.bind(performance);
    const nextFrame = requestAnimationFrame;
    performance.now = () => now() * ${speed};
    requestAnimationFrame = draw => nextFrame(at => draw(at * ${speed}));
  }`;
  if (speed !== 1) await page.addInitScript({ content: fastClockScript });
  await page.goto(address);
  return { page, faults };
}
