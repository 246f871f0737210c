import { expect } from 'chai';
import type { Browser, Page } from 'playwright-core';
import { PageServer } from '../../../lab/cluster/page-server.ts';
import { long } from '../../shared/long.ts';
import { skip } from '../../shared/skip.ts';
import { CHROMIUM, NO_BROWSER, openBrowser, openPage } from './browser.ts';

const CLOCK_SPEEDUP = 20;

long.describe(`the page with a keyboard${CHROMIUM === undefined ? ` (${NO_BROWSER})` : ''}`, function () {
  this.timeout(240_000).slow(20_000);
  let browser: Browser;
  let server: PageServer;
  let page: Page;
  let faults: string[];

  before(async function () {
    if (CHROMIUM === undefined) skip(this, 'needs chromium');
    browser = await openBrowser();
    server = new PageServer();
    ({ page, faults } = await openPage(browser, await server.open(), { speed: CLOCK_SPEEDUP }));
  });

  after(async () => {
    await browser?.close();
    await server?.close();
  });

  afterEach(() => {
    expect(faults.splice(0), 'errors in the browser').to.deep.equal([]);
  });

  const focusedText = () => page.evaluate('document.activeElement.textContent.slice(0, 40)');
  const go = (name: string) =>
    page.evaluate(`new Promise(resolve => {
      addEventListener('hashchange', () => requestAnimationFrame(resolve), { once: true });
      location.hash = '${name}';
    })`);

  for (const tour of ['two-terms', 'split-vote', 'tour-6'])
    it(`the focus goes from an answer to Do it, and on to Next, in ${tour}`, async () => {
      await go(tour);
      await page.locator('#guide .ask button').first().press('Enter');
      expect(await focusedText()).to.equal('Do it');
      await page.keyboard.press('Enter');
      await page.locator('#guide .seen').waitFor();
      expect(await focusedText()).to.equal('Next');
    });

  it('a button that changes its label keeps the focus, so a second Space stops the writes and not the time', async () => {
    await go('stage-5');
    await page.getByRole('button', { name: 'Keep writing' }).press('Space');
    await page.getByRole('button', { name: 'Stop writing' }).waitFor();
    expect(await focusedText()).to.equal('Stop writing l');
    await page.keyboard.press('Space');
    await page.getByRole('button', { name: 'Keep writing' }).waitFor();
    expect(await page.locator('#time .main').getAttribute('aria-label')).to.match(/^Stop/);
  });

  it('Cut off and Heal links hand the focus to each other', async () => {
    await go('stage-6');
    await page.locator('.node[data-node=n2]').click();
    await page.getByRole('button', { name: 'Cut off' }).press('Enter');
    await page.getByRole('button', { name: 'Heal links' }).waitFor();
    expect(await focusedText()).to.equal('Heal links h');
    await page.keyboard.press('Enter');
    await page.getByRole('button', { name: 'Cut off' }).waitFor();
    expect(await focusedText()).to.equal('Cut off c');
  });
});
