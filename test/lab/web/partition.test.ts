import { expect } from 'chai';
import type { Browser, Page } from 'playwright-core';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { LabProgram } from '../../shared/program.ts';
import { skip } from '../../shared/skip.ts';
import { CHROMIUM, openBrowser, openPage } from './browser.ts';

/** The text of each element that is not entirely inside the container. Runs in the page. */
const FIND_CUT_OFF = `(selector, container) => {
  const outer = document.querySelector(container).getBoundingClientRect();
  return [...document.querySelectorAll(selector)]
    .filter(element => {
      const { left, right, bottom, height } = element.getBoundingClientRect();
      return height === 0 || left < outer.left || right > outer.right || bottom > outer.bottom;
    })
    .map(element => element.textContent);
}`;

long.describe('the page of a lab during a partition', function () {
  this.timeout(120_000).slow(20_000);
  let browser: Browser;
  let lab: LabProgram;
  let page: Page;
  let faults: string[];

  before(async function () {
    if (CHROMIUM === undefined) skip(this, 'needs chromium');
    browser = await openBrowser();
    lab = await LabProgram.start(['8']);
    ({ page, faults } = await openPage(browser, /http:\/\/\S+token=\S+/.exec(lab.output)?.[0] ?? ''));
    await page.locator('#guide:has-text("the processes of your lab")').waitFor();
    await eventually('the write succeeds', async () => {
      const [, ok] = await lab.sendAndWait('set /app/db pg', /"ok":(true|false)|no reply within/);
      return ok === 'true';
    });
    // n2 and n5 are at the edges of the ring. A delay gives them long captions, whoever they have voted for.
    for (const id of ['n2', 'n5']) await lab.sendAndWait(`delay ${id} 10ms`, /10 ?ms/);
    // Without a majority on any side, the last step of every node is PreVote.
    await lab.sendAndWait('partition n1,n2 | n3,n4 | n5', /cut: /);
    for (const id of ['n2', 'n5'])
      await page.locator(`[data-node=${id}] .caption:text-is("pre-candidate, 10 ms away")`).waitFor();
    await page.locator('#keys tbody tr:has-text("/app/db")').waitFor();
    await page.locator('#rule p:has-text("asks whether it would get votes")').waitFor();
  });

  after(async () => {
    await browser?.close();
    await lab?.end();
    await lab?.waitForNodesToExit();
  });

  afterEach(() => {
    expect(faults.splice(0), 'errors in the browser').to.deep.equal([]);
  });

  async function resize(width: number, height: number): Promise<void> {
    await page.setViewportSize({ width, height });
    // The page adapts to a new size within two frames.
    for (let frame = 0; frame < 3; frame += 1) await page.evaluate('new Promise(requestAnimationFrame)');
  }

  const findCutOff = (selector: string, container: string) =>
    page.evaluate(`(${FIND_CUT_OFF})('${selector}', '${container}')`);

  it('a node that asks whether it would get votes shows the line of PreVote', async () => {
    const line = page.locator('#rule:has-text("asks whether it would get votes") .it');
    expect(await line.textContent()).to.include("role = 'pre-candidate'");
  });

  it("a laptop's screen shows the whole row of the only key, and the line of the rule", async () => {
    // The whole screen, and what a browser's toolbars leave of it.
    for (const height of [768, 650]) {
      await resize(1366, height);
      const keys = await findCutOff('#keys tbody tr', '#keys-card');
      const rule = await findCutOff('#rule .it', '#rule-card');
      expect({ height, keys, rule }).to.deep.equal({ height, keys: [], rule: [] });
    }
  });

  it("a phone's screen shows the whole caption of each node", async () => {
    await resize(390, 664);
    expect(await findCutOff('.node .caption', 'body')).to.deep.equal([]);
  });
});
