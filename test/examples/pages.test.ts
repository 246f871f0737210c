import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { connect } from '../../client/client.ts';
import { startStore, type TestStore } from '../../client/testing.ts';
import { long } from '../shared/long.ts';

const root = join(import.meta.dirname, '../../');

/** The JavaScript examples of a page, or of one of its sections. Those without imports assume a connected `client`. */
function programsOf(page: string, heading?: string): string[] {
  const text = readFileSync(join(root, 'docs', page), 'utf8');
  const section = heading ? text.split(/^## /m).find(part => part.startsWith(`${heading}\n`)) : text;
  const programs = [...(section ?? '').matchAll(/^```js\n([\s\S]*?)\n```$/gm)].map(
    ([, program = '']) => program,
  );
  expect(programs, `examples of ${heading ?? page}`).not.to.deep.equal([]);
  return programs;
}

long.describe('the programs in the documentation', function () {
  this.timeout(60_000).slow(10_000);
  let store: TestStore;

  before(async () => {
    store = await startStore();
  });
  after(() => store.close());

  /** Runs a program with this store in place of the cluster on the page. */
  function run(program: string): string {
    const text = program.replace('10.0.0.1:7001,10.0.0.2:7001,10.0.0.3:7001', store.address);
    const args = ['--input-type=module', '--eval', text];
    const { status, stdout, stderr } = spawnSync(process.execPath, args, { cwd: root, encoding: 'utf8' });
    expect(status, `${text}\n${stdout}${stderr}`).to.equal(0);
    return stdout;
  }

  it('the scheduled-job example runs its job once', () => {
    const [first = ''] = programsOf('guides/coordination.md', 'Run-once jobs');
    const program = `import { connect } from 'raftline'; const client = connect('${store.address}');
      const makeReport = async ({ signal }) => 'aborted: ' + signal.aborted;
      ${first}
      await client.close();`;
    expect(run(program)).to.equal('made here\n');
    expect(run(program)).to.equal('made elsewhere\n');
  });

  it('the example for late runs skips those that have waited for more than a minute', () => {
    const program = programsOf('guides/coordination.md', 'Run-once jobs').at(-1);
    const output = run(`import { connect } from 'raftline'; const client = connect('${store.address}');
      const makeReport = async () => console.log('made');
      ${program}
      await Promise.all([3, 2, 1, 0].map(minutes => reportUnlessLate(new Date(Date.now() - minutes * 60_000))));
      await client.close();`);
    expect(output).to.equal('made\n');
  });

  it('the leader-election example leads until its client is closed', () => {
    const [program = ''] = programsOf('guides/coordination.md', 'Leader election');
    const connected = `import { connect } from 'raftline'; const client = connect('${store.address}');`;
    const job = `const nextJob = async ({ guard }) => {
      await client.set('/jobs/last', '1', { if: guard });
      console.log((await client.leader('scheduler')).value);
      await client.close();
    };`;
    expect(run(`${connected}\n${job}\n${program}`)).to.equal('web-1\n');
  });

  it('the testing example starts its own store', () => {
    const [program = ''] = programsOf('guides/client-library.md', 'Testing your application');
    expect(run(program)).to.equal('true\n');
  });

  /** The expected output of a program: the comments after its `console.log(…);` calls. */
  const printedBy = (program: string) =>
    [...program.matchAll(/console\.log\(.*\); \/\/ (.*)$/gm)].map(([, comment = '']) => comment);

  const pages: [page: string, heading?: string][] = [
    ['guides/client-library.md'],
    ['guides/keys-and-transactions.md'],
    ['guides/coordination.md', 'Locks'],
    ['guides/settings.md'],
  ];
  for (const [page, heading] of pages)
    it(`the examples of ${page}${heading ? ` (${heading})` : ''} print what their comments say`, () => {
      for (const program of programsOf(page, heading)) {
        const prelude = `import { connect } from 'raftline'; const client = connect('${store.address}');`;
        // A change reaches a cache, or a listener, a moment after the program has made it.
        const end = `const { setTimeout: pause } = await import('node:timers/promises');
          for (let nth = 0; nth < 500 && lines < ${printedBy(program).length}; nth += 1) await pause(10);
          await client.close();`;
        const count = `let lines = 0; const { log } = console; console.log = (...all) => { lines += 1; log(...all); };`;
        const source = program.startsWith('import') ? program : [prelude, count, program, end].join('\n');
        expect(run(source), program).to.equal(
          printedBy(program)
            .map(line => `${line}\n`)
            .join(''),
        );
      }
    });

  it('the tracing example makes each request a child span of its caller, and leaves out background work', () => {
    const [example = ''] = programsOf('guides/client-library.md', 'Tracing');
    const output = run(`${example}
      import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from '@opentelemetry/sdk-trace-node';
      import { connect } from 'raftline';
      const exporter = new InMemorySpanExporter();
      const provider = new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] });
      provider.register();
      const client = connect('${store.address}');
      const handle = (name, work) => tracer.startActiveSpan(name, span => work().finally(() => span.end()));
      await handle('start', () => client.settings('/traced/', {}).$ready);
      await Promise.all([
        handle('save', () => client.set('/traced/a', '1')),
        handle('create', () => client.create('/traced/a', '2')),
      ]);
      await provider.forceFlush();
      const finished = exporter.getFinishedSpans();
      for (const { name, parentSpanContext, attributes, status } of finished) {
        const parent = finished.find(other => other.spanContext().spanId === parentSpanContext?.spanId);
        if (parent) console.log(parent.name, name, JSON.stringify(attributes), status.message ?? 'ok');
      }
      await client.close();`);
    const attributes = {
      'db.system.name': 'raftline',
      'db.operation.name': 'set',
      'raftline.key': '/traced/a',
      'raftline.node': store.address,
    };
    const failed = JSON.stringify({ ...attributes, 'error.type': 'CONFLICT' });
    expect(output).to.equal(`save set ${JSON.stringify(attributes)} ok\ncreate set ${failed} CONFLICT\n`);
  });

  it('a documented example releases its locks when it is terminated by a signal', async () => {
    const [handler = ''] = programsOf('guides/client-library.md', 'Graceful shutdown');
    const prelude = `import { connect } from 'raftline'; const client = connect('${store.address}');`;
    const program = `${prelude}\n${handler}\nawait client.lock('dev'); console.log('held');`;
    const child = spawn(process.execPath, ['--input-type=module', '--eval', program], { cwd: root });
    const exited = once(child, 'close');
    await once(child.stdout, 'data');
    child.kill('SIGTERM');
    expect(await exited).to.deep.equal([0, null]);
    const next = connect(store.address);
    await (await next.lock('dev', { wait: 0 })).release();
    await next.close();
  });
});
