// Creates docs/picture.webp for the README: a screenshot of the page after a partition and an election.
//   npm run build && node tools/build/picture.mjs [FILE]
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { PageServer } from '../../lab/cluster/page-server.ts';
import { openBrowser } from '../../test/lab/web/browser.ts';
import { root } from './shell.mjs';

/** A fixed seed, so that every screenshot shows the same leaders. */
const SEED = 7;
const [file = join(root, 'docs', 'picture.webp')] = process.argv.slice(2);

/**
 * A PNG of the whole page is too large for a README, so the browser converts it.
 * @param {Buffer} png
 */
async function toWebp(png) {
  const page = await browser.newPage();
  const url = await page.evaluate(
    async source => {
      const image = new Image();
      image.src = source;
      await image.decode();
      const canvas = document.createElement('canvas');
      canvas.width = image.width;
      canvas.height = image.height;
      canvas.getContext('2d')?.drawImage(image, 0, 0);
      return canvas.toDataURL('image/webp', 0.92);
    },
    `data:image/png;base64,${png.toString('base64')}`,
  );
  return Buffer.from(url.slice(url.indexOf(',') + 1), 'base64');
}

const server = new PageServer();
const address = await server.open();
const browser = await openBrowser();
try {
  const page = await browser.newPage({ viewport: { width: 1280, height: 720 }, colorScheme: 'light' });
  await page.goto(`${address}#stage-8-${SEED}`);
  const type = async (/** @type {string} */ line) => {
    await page.fill('#line', line);
    await page.press('#line', 'Enter');
    await page.waitForTimeout(150);
  };
  const leaders = () =>
    page.$$eval('.node.leader', nodes => nodes.map(node => node.getAttribute('data-node')));
  await page.locator('.node.leader').waitFor();
  const [old] = await leaders();
  const [friend, ...others] = ['n1', 'n2', 'n3', 'n4', 'n5'].filter(id => id !== old);
  await type('speed 1/2');
  for (const line of ['set /app/db pg', 'set /app/cache redis', 'set /app/queue kafka']) await type(line);
  await page.waitForTimeout(1_500);
  await type(`partition ${old},${friend} | ${others.join(',')}`);
  await type(`@${old} set /app/db oracle`);
  let next;
  while (next === undefined) {
    await page.waitForTimeout(20);
    next = (await leaders()).find(id => id !== old);
  }
  await type('speed 1/10');
  await type(`@${next} set /app/db mysql`);
  await page.keyboard.press('Escape');
  await page.locator('.message.append text').first().waitFor();
  await page.locator('body').click({ position: { x: 5, y: 300 } });
  await page.keyboard.press('Space');
  await page.waitForTimeout(300);
  writeFileSync(file, await toWebp(await page.screenshot()));
} finally {
  await browser.close();
  await server.close();
}
