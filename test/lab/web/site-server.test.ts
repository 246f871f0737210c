import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { expect } from 'chai';
import { PageServer } from '../../../lab/cluster/page-server.ts';
import { serveSite, serveSiteIfFree } from '../../../lab/cluster/site-server.ts';
import { freePorts } from '../../../tools/shared/free-ports.ts';
import { eventually } from '../../shared/cluster.ts';
import { listenOnLoopback, portOf } from '../../shared/kv-conformance.ts';
import { long, slow } from '../../shared/long.ts';
import { makeScratchDirectory } from '../../shared/scratch.ts';
import { skip } from '../../shared/skip.ts';
import { hasTerminal, NO_TERMINAL, RunningLab } from '../servers/lab-terminal.ts';

const SITE_SERVER = new URL('../../../lab/cluster/site-server.ts', import.meta.url);

const textAt = (url: string) => fetch(url).then(response => response.text(), String);

describe("the page at the lessons' address", () => {
  const startLab = RunningLab.forEachTest();

  slow.it('each visit gets the files as they are after its rebuild', async () => {
    const root = makeScratchDirectory();
    let builds = 0;
    const beforeVisit = () => writeFile(join(root, 'index.html'), `build ${++builds}`);
    const server = new PageServer({ root, beforeVisit });
    try {
      const address = await server.open();
      expect(await textAt(address)).to.equal('build 1');
      expect(await textAt(address)).to.equal('build 2');
    } finally {
      await server.close();
      rmSync(root, { recursive: true });
    }
  });

  slow.it('if another program has the port, a lab does without it, and the site reports it', async () => {
    const other = await listenOnLoopback(createServer((_request, response) => response.end()));
    try {
      expect(await serveSiteIfFree(portOf(other))).to.equal(undefined);
      expect(await serveSite(portOf(other)).catch(error => error.code)).to.equal('EADDRINUSE');
    } finally {
      await other.close();
    }
  });

  long.it('a lab that a script runs leaves the port free', async () => {
    const [port] = await freePorts(1);
    await startLab(['0'], { env: { RAFTLINE_SITE_PORT: String(port) } });
    const other = createServer().listen(port, '127.0.0.1');
    await once(other, 'listening');
    await once(other.close(), 'close');
  });

  long.it(
    'a lab at a terminal serves the page without its controls, and the site takes over when the lab ends',
    async function () {
      if (!hasTerminal()) skip(this, NO_TERMINAL);
      const [port] = await freePorts(1);
      const address = `http://127.0.0.1:${port}/`;
      const lab = await startLab(['0'], { isTerminal: true, env: { RAFTLINE_SITE_PORT: String(port) } });
      expect(await textAt(address)).to.include('<title>');
      const [token] = /\?token=\w+/.exec(lab.output) ?? [];
      for (const path of ['live', 'command'])
        expect(await textAt(`${address}${path}${token}`)).to.equal('no lab is running\n');
      const code = `import(${JSON.stringify(SITE_SERVER)}).then(site => site.serveSite(${port})).then(console.log)`;
      const site = spawn(process.execPath, ['-e', code], { stdio: ['ignore', 'pipe', 'inherit'] });
      const closed = once(site, 'close');
      try {
        const [secondAddress] = await Promise.race([once(site.stdout, 'data'), closed]);
        expect(await textAt(String(secondAddress))).to.include('<title>');
        await lab.quit();
        await eventually('the site has the port', async () => (await textAt(address)).includes('<title>'));
      } finally {
        site.kill();
        await closed;
      }
    },
  );
});
