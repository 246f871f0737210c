import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { COMMAND_LEVELS } from '../../server/state/command-levels.ts';

const directory = join(import.meta.dirname, '../../test/released/');

const releases = readdirSync(directory).filter(name => existsSync(`${directory}${name}/levels.json`));

describe('the feature levels of log commands', () => {
  for (const release of releases) {
    const recorded: Record<string, number> = JSON.parse(
      readFileSync(`${directory}${release}/levels.json`, 'utf8'),
    );
    const highest = Math.max(...Object.values(recorded));

    it(`the feature level of every command of version ${release} is unchanged`, () => {
      for (const [name, level] of Object.entries(recorded))
        expect(COMMAND_LEVELS[name], name).to.equal(level);
    });

    it(`every newer command has a feature level above ${highest}, so that version ${release} never receives it`, () => {
      const added = Object.keys(COMMAND_LEVELS).filter(name => recorded[name] === undefined);
      // A field needs the higher of its own feature level and its command's, which is listed under "op".
      const levelWith = (name: string) =>
        Math.max(COMMAND_LEVELS[name] ?? 0, COMMAND_LEVELS[name.replace(/\S+$/, 'op')] ?? 0);
      for (const name of added) expect(levelWith(name), name).to.be.above(highest);
    });
  }
});
