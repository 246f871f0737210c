import { readdirSync, readFileSync } from 'node:fs';
import { expect } from 'chai';
import { PageServer } from '../../../lab/cluster/page-server.ts';
import { parseRoute } from '../../../lab/web/address.ts';
import { long } from '../../shared/long.ts';
import { skip } from '../../shared/skip.ts';
import { CHROMIUM, NO_BROWSER, openBrowser, openPage } from './browser.ts';

const ROOT = new URL('../../../', import.meta.url);
const LESSONS = readdirSync(new URL('stages', ROOT)).filter(name => /^\d-/.test(name));

const read = (path: string) => readFileSync(new URL(path, ROOT), 'utf8');
const textOf = (lesson: string) => read(`stages/${lesson}/README.md`);
const routesIn = (text: string) =>
  Array.from(text.matchAll(/\(http:\/\/127\.0\.0\.1:7080\/(#[^)]*)\)/g), ([, hash = '']) => parseRoute(hash));

describe('the lessons and the page', () => {
  it('every link to the page names a view or a story that it has', () => {
    const stories: { name: string }[] = JSON.parse(read('dist/page/lab/web/scenarios/index.json'));
    const routes = [read('docs/guides/running-a-stage.md'), ...LESSONS.map(textOf)].flatMap(routesIn);
    const unknown = routes.filter(route =>
      route.show === 'story' ? !stories.some(({ name }) => name === route.name) : route.show === 'nothing',
    );
    expect(routes).not.to.deep.equal([]);
    expect(unknown).to.deep.equal([]);
  });

  it('every pitfall links to a story', () => {
    const pitfalls = LESSONS.flatMap(
      lesson => /### Pitfalls\n\n(.*?)\n\n/s.exec(textOf(lesson))?.[1]?.split('\n') ?? [],
    );
    expect(pitfalls).not.to.deep.equal([]);
    expect(pitfalls.filter(text => !routesIn(text).some(({ show }) => show === 'story'))).to.deep.equal([]);
  });

  it('each lesson ends with a link to the next one', () => {
    for (const [index, lesson] of LESSONS.slice(0, -1).entries())
      expect(textOf(lesson).trim().split('\n').at(-1)).to.include(`(../${LESSONS[index + 1]})`);
  });

  long.it(
    "the page's copy of a lesson shows its picture and code, and plays its stories on any port",
    async function () {
      if (CHROMIUM === undefined) skip(this, NO_BROWSER);
      this.timeout(180_000);
      await using browser = await openBrowser();
      const server = new PageServer();
      try {
        const address = await server.open();
        const { page } = await openPage(browser, 'about:blank');
        for (const lesson of LESSONS) {
          await page.goto(`${address}lab/web/chapters/${lesson}.html`);
          expect(await page.evaluate('document.images[0].naturalWidth'), lesson).to.be.above(0);
          expect(await page.locator('.language-ts, .language-proto').count(), lesson).to.be.above(0);
          expect(await page.content(), lesson).not.to.match(/:7080|npm run site/);
        }
        await page.click('a[href$="#unknown-leader"]');
        await page.getByRole('heading', { name: 'A node follows a leader that is not in' }).waitFor();
      } finally {
        await server.close();
      }
    },
  );
});
