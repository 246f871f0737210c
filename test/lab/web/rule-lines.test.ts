import { readFileSync } from 'node:fs';
import { setImmediate } from 'node:timers/promises';
import { expect } from 'chai';
import { Sandbox } from '../../../lab/web/sandbox/sandbox.ts';
import type { SceneEvent } from '../../../lab/web/sandbox/scene.ts';
import { DEFAULT_RULE_LOCATIONS, findLine } from '../../../lab/web/usual-rules.ts';
import { slow } from '../../shared/long.ts';

/** Each sentence of the page about a step of Raft, and the code that takes this step. */
const RULES: readonly (readonly [sentence: RegExp, code: string])[] = [
  [/asks whether it would get votes/, "state.role = 'pre-candidate';"],
  [/is a candidate/, 'state.setTermAndVote(state.term + 1, state.id);'],
  [/votes for n/, 'state.setTermAndVote(term, from);'],
  [/leads term/, "this.#state.role = 'leader';"],
  [/no longer leads/, "this.#state.role = 'follower';"],
  [/removes entr/, 'state.truncate('],
  [/makes a snapshot/, 'this.#state.compact('],
  [/is sent a snapshot/, 'this.#state.restore('],
  [/needs a majority of .*, and of/, 'jointConfiguration('],
  [/needs a majority of [n\d, ]+$/, 'finalConfiguration('],
];

const linesOf = (file: string) =>
  readFileSync(new URL(`../../../${file}`, import.meta.url), 'utf8').split('\n');

/** The line that the page shows for an event of a real node. */
function defaultLineOf({ decision }: SceneEvent) {
  if (decision === undefined) return undefined;
  const location = DEFAULT_RULE_LOCATIONS[decision];
  return { file: location[0], line: findLine(linesOf(location[0]), location) ?? 0 };
}

/** The line that has run in a simulated node. */
function tracedLineOf({ rule }: SceneEvent) {
  const [, file, line] = /\/(stages\/\d[^/]+\/[^/]+\.ts):(\d+):/.exec(rule?.stack ?? '') ?? [];
  return file === undefined ? undefined : { file, line: Number(line) };
}

/** A leader is replaced while it has an uncommitted entry, a node falls behind a snapshot, and another is removed. */
async function playHistory(): Promise<readonly SceneEvent[]> {
  const sandbox = new Sandbox({ stage: 8, size: 4, seed: 1 });
  const run = async (line: string, durationMs: number) => {
    void sandbox.execute(line);
    await setImmediate();
    sandbox.goTo(sandbox.scene.now + durationMs);
    await setImmediate();
  };
  sandbox.goTo(1_500);
  const formerLeader = sandbox.scene.leaders[0]?.id;
  await run(`partition ${formerLeader}`, 0);
  await run(`@${formerLeader} set /a lost`, 3_000);
  await run('heal', 1_000);
  await run(`kill ${formerLeader}`, 100);
  for (let write = 0; write < 45; write += 1) await run(`set /a ${write}`, 100);
  await run(`start ${formerLeader}`, 1_500);
  await run(`remove ${formerLeader}`, 1_500);
  return sandbox.scene.events;
}

slow.describe('the line of code that the page shows for an event', () => {
  let events: readonly SceneEvent[];

  before(async () => {
    events = await playHistory();
  });

  for (const [sentence, code] of RULES) {
    it(`"${sentence.source}" shows ${code}`, () => {
      const matching = events.filter(({ text }) => sentence.test(text));
      expect(matching, 'such events').not.to.have.length(0);
      for (const event of matching) {
        const shown = defaultLineOf(event);
        expect(shown && linesOf(shown.file)[shown.line - 1], event.text).to.include(code);
        // A change of the voters is not traced, so a simulated node shows the default line too.
        if (event.kind !== 'members') expect(tracedLineOf(event), event.text).to.deep.equal(shown);
      }
    });
  }

  it('an event that is no step of Raft, such as the exit of a removed node, shows no line', () => {
    const others = events.filter(({ text }) => !RULES.some(([sentence]) => sentence.test(text)));
    expect(others.map(({ kind }) => kind)).to.include('members');
    expect(others.filter(event => defaultLineOf(event) ?? tracedLineOf(event))).to.deep.equal([]);
  });
});
