/** The page at the address that the lessons and failed tests link to. It has no token, and no access to a lab. */
import { join } from 'node:path';
import { PACKAGE } from '../../src/wire/version.ts';
import { isClone, rebuild } from './clone.ts';
import { PageServer } from './page-server.ts';

/** Tests override the port with this variable. */
export const SITE_PORT: number = Number(process.env.RAFTLINE_SITE_PORT ?? 7080);
const PROBE_TIMEOUT_MS = 10_000;
const TAKEOVER_INTERVAL_MS = 500;

/**
 * In a clone, each visit gets the current chapters and scenarios, and the simulator once `npm run site` has built it.
 * So it does not matter whether a lab or that command has the port.
 */
function createSiteServer(port: number): PageServer {
  if (!isClone()) return new PageServer({ port });
  return new PageServer({
    port,
    simulator: join(PACKAGE.directory, 'site', 'simulator.js'),
    // While an edit does not compile, the last page that did is served.
    beforeVisit: () => rebuild('page').catch(() => {}),
  });
}

/** Resolves with undefined if the port cannot be used. */
export function serveSiteIfFree(port: number = SITE_PORT): Promise<PageServer | undefined> {
  const server = createSiteServer(port);
  return server.open().then(
    () => server,
    () => undefined,
  );
}

/**
 * Serves the site until the process ends, and resolves with its address. If a lab has the port, that is a second
 * address, and the port is taken over when the lab ends. Rejects if any other program has the port.
 */
export async function serveSite(port: number): Promise<string> {
  try {
    return await createSiteServer(port).open();
  } catch (error) {
    if (!(await isPageAt(port))) throw error;
  }
  const timer = setInterval(async () => {
    if (await serveSiteIfFree(port)) clearInterval(timer);
  }, TAKEOVER_INTERVAL_MS);
  return createSiteServer(0).open();
}

async function isPageAt(port: number): Promise<boolean> {
  const request = { method: 'HEAD', signal: AbortSignal.timeout(PROBE_TIMEOUT_MS) };
  const response = await fetch(`http://127.0.0.1:${port}/lab/web/page/page.css`, request).catch(
    () => undefined,
  );
  return response?.headers.get('content-type')?.startsWith('text/css') === true;
}
