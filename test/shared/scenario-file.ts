import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import type { MakeCore } from '../../sim/core/core-cluster.ts';
import { Scenario } from '../../sim/core/scenario.ts';

/** Separates the commands from their expected trace. */
const SEPARATOR = '\n---\n';

/**
 * Declares a test for every scenario in a directory. With UPDATE_SCENARIOS=1 the traces are written instead of
 * compared.
 */
export function testScenarioFiles(testFile: string, makeCore: MakeCore): void {
  // Scenarios are read from the source tree, whose layout dist mirrors.
  const directory = new URL('scenarios/', testFile.replace('/dist/test/', '/test/'));
  const files = readdirSync(directory).filter(file => file.endsWith('.txt'));
  if (files.length === 0) throw new Error(`there are no scenarios in ${fileURLToPath(directory)}`);
  for (const file of files) {
    const path = new URL(file, directory);
    const [commands = '', trace = ''] = readFileSync(path, 'utf8').split(SEPARATOR);
    const [title = file, ...lines] = commands.split('\n');
    it(title.replace(/^# /, ''), () => {
      const scenario = new Scenario(makeCore);
      const actual = lines.flatMap(line => scenario.run(line)).join('\n');
      if (process.env.UPDATE_SCENARIOS === '1') {
        writeFileSync(path, `${commands.trimEnd()}${SEPARATOR}${actual.trim()}\n`);
      } else {
        expect(actual.trim()).to.equal(trace.trim(), `${file}: UPDATE_SCENARIOS=1 rewrites the trace`);
      }
    });
  }
}
