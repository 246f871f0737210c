import { existsSync } from 'node:fs';
import { type Browser, chromium, type Page } from 'playwright-core';
import { slowdownFactor } from '../../../sim/deadline.ts';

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

export function openBrowser(): Promise<Browser> {
  if (CHROMIUM === undefined) throw new Error(NO_BROWSER);
  // Chromium's sandbox does not work as root, which is the usual user in containers.
  const args = process.getuid?.() === 0 ? ['--no-sandbox'] : [];
  // Without subpixel antialiasing, text looks the same on every screen, and screenshots are smaller.
  return chromium.launch({ executablePath: CHROMIUM, args: [...args, '--disable-lcd-text'] });
}

/**
 * Opens a page, and collects its errors and content security policy violations. `speed` multiplies the page's clock
 * rate, so that tests need not wait for slow motion.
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
