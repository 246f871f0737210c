import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { expect } from 'chai';
import { long, slow } from '../shared/long.ts';

const ROOT = join(import.meta.dirname, '../../');
/** The simulation comes first, since its time stands still while a child process lives. */
const SAMPLES = ['misuses-simulation', 'leaves-resources', 'outlasts-timeout', 'tidy'];

interface Report {
  readonly passes: readonly unknown[];
  readonly failures: readonly { readonly title: string; readonly err: { readonly message: string } }[];
}

/** Runs Mocha on the files in `leak-samples`, with the configuration of the project. */
function runSamples(flags: readonly string[]): Promise<Report> {
  const files = SAMPLES.map(name => `test/repository/leak-samples/${name}.ts`);
  const args = ['node_modules/mocha/bin/mocha.js', '--reporter', 'json', ...flags, ...files];
  return new Promise<string>(resolve =>
    execFile(process.execPath, args, { cwd: ROOT }, (_, out) => resolve(out)),
  ).then(JSON.parse);
}

for (const [mode, flags, declare] of [
  ['serial', [], slow.describe],
  ['parallel', ['--parallel', '--jobs', '2'], long.describe],
] as const) {
  declare(`the leak check in a ${mode} run`, () => {
    let report: Report;
    before(async () => {
      report = await runSamples(flags);
    });

    /** Each finding about a sample, with the function of the sample that it names. */
    function findingsOf(sample: string): string[] {
      const messages = report.failures
        .map(({ err }) => err.message)
        .filter(text => text.includes(`${sample}.ts:\n`));
      return messages
        .flatMap(message => message.split(/\n {4}(?=a )/).slice(1))
        .map(finding =>
          [finding.split('\n')[0], /at (\w+) \(\S+leak-samples/.exec(finding)?.[1]]
            .join(' in ')
            .replace(/ in $/, ''),
        );
    }

    it('a file fails for each timer, server and child process that it leaves, with the place of its creation', () => {
      expect(findingsOf('leaves-resources')).to.have.members([
        'a real timer was left behind in startUnrefdInterval',
        'a real timer was left behind in startSystemTimer',
        'a real timer was left behind in startSleep',
        'a real server was left behind in startServer',
        'a real child process was left behind in startChild',
      ]);
    });

    it('the threads, process groups and servers of a test that has timed out are reported, and ended', () => {
      expect(findingsOf('outlasts-timeout')).to.have.members([
        'a real thread was left behind in startThread',
        'a real child process was left behind in startGroup',
        'a real server was left behind in startServer',
      ]);
      // The last hook of the sample waits for their ends.
      expect(report.failures.map(({ title }) => title).join()).not.to.include('has ended');
    });

    it('a file fails for real timers and sockets in a simulation, and for a simulation that it leaves running', () => {
      expect(findingsOf('misuses-simulation')).to.have.members([
        'a real timer was started during a simulation in startTimer',
        'a real timer was started during a simulation in startSignal',
        'a real socket was started during a simulation in startSocket',
        'a simulation is still running',
      ]);
    });

    it('a file passes with reserved ports, short timers, a stopped thread, the timers of Node.js, and the leaks of another file', () => {
      expect(findingsOf('tidy')).to.deep.equal([]);
      expect(report.failures).to.have.length(4);
      expect(report.passes).to.have.length(4);
    });
  });
}
