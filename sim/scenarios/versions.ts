import { LEVEL } from '../../src/state/command-levels.ts';
import type { Request } from '../../src/wire/ops.ts';
import type { Asked, Director, Scenario } from '../director.ts';
import { marked } from '../ledger.ts';
import { nextVersion, type Program, THIS_VERSION } from '../programs.ts';
import type { SimNode } from '../sim-node.ts';
import { goesBeyond, lastOf } from './entries.ts';

/** Starts a node again with another version of the program. */
function change(director: Director, node: SimNode, program: Program): void {
  director.world.kill(node);
  node.program = program;
  director.elapse(100);
  director.world.start(node);
}

/** Sends the operation that only the next version has. */
function put(director: Director, node: SimNode, mark: string): Asked {
  const request = { op: 'put', key: '/new', value: mark, if: [marked(mark)] };
  return director.ask(node, request as unknown as Request);
}

function hasLevel(director: Director, node: SimNode, level: number): void {
  director.until(() => node.replica?.store.level === level, `${node.id} is at level ${level}`);
}

/** Whoever leads, and whatever it knows itself: what is new waits until the last member was upgraded. */
function upgraded(director: Director): void {
  const [first, second, third] = [director.node(1), director.node(2), director.node(3)];
  director.start();
  director.establish(first);
  hasLevel(director, first, LEVEL);
  for (const node of [first, second]) {
    change(director, node, nextVersion());
    director.establish(node);
    director.refused(put(director, node, `${node.id} leads`), 'CHANGE_IN_PROGRESS', 'what is new');
    director.done(director.set(node, '/old', node.id), 'what every member knows');
  }
  change(director, third, nextVersion());
  hasLevel(director, third, LEVEL + 1);
  director.done(put(director, third, 'done'), 'what is new');
  director.level();
  director.establish(third);
  director.recover();
}

/** A node goes back to the version before, just as the others go on to a level that this one does not know. */
function outgrown(director: Director): void {
  const [leader, second, third] = [director.node(1), director.node(2), director.node(3)];
  let stopped: SimNode | undefined;
  director.world.onOutdated = node => {
    stopped = node;
    director.world.kill(node);
  };
  director.start();
  director.establish(leader);
  hasLevel(director, leader, LEVEL);
  for (const node of [second, leader]) change(director, node, nextVersion());
  director.establish(leader);
  director.level();
  const step = lastOf(leader) + 1;
  const answers = director.hold(
    (_from, to, message) => to === leader.id && message.type === 'appended' && message.match >= step,
  );
  const appends = director.hold((_from, to, message) => to === third.id && goesBeyond(message, step - 1));
  change(director, third, nextVersion());
  director.until(() => answers.count() > 0, 'the step to the next level is in the log of two');
  change(director, third, THIS_VERSION);
  director.elapse(500);
  appends.release();
  director.until(() => third.durable.last === step, 'the third has it, and is back at the version before');
  director.elapse(10);
  answers.release();
  director.set(leader, '/a', 'told with the step');
  director.until(() => stopped === third, 'the node that does not know the level stops');
  change(director, third, nextVersion());
  director.done(put(director, third, 'done'), 'what is new');
  director.recover();
}

/** An operator holds the level at one node. Then no leader raises it, and every node can go back to the version before. */
function held(director: Director): void {
  const [first, second, third] = [director.node(1), director.node(2), director.node(3)];
  director.start();
  director.establish(second);
  hasLevel(director, second, LEVEL);
  change(director, first, nextVersion());
  director.done(director.ask(first, { op: 'hold-level', on: true }), 'the hold');
  for (const node of [second, third]) change(director, node, nextVersion());
  for (const node of [third, first, second]) {
    director.establish(node);
    director.elapse(2_000);
    director.refused(put(director, node, `${node.id} leads`), 'CHANGE_IN_PROGRESS', 'what is new');
  }
  for (const node of [first, second, third]) change(director, node, THIS_VERSION);
  director.establish(first);
  director.done(director.set(first, '/old', 'back'), 'what both versions know');
  for (const node of [first, second, third]) change(director, node, nextVersion());
  director.establish(third);
  director.elapse(2_000);
  director.refused(put(director, third, 'held'), 'CHANGE_IN_PROGRESS', 'what is new, after the way back');
  director.done(director.ask(first, { op: 'hold-level', on: false }), 'the release');
  hasLevel(director, third, LEVEL + 1);
  director.done(put(director, first, 'done'), 'what is new');
  director.recover();
}

export const VERSION_SCENARIOS: readonly Scenario[] = [
  { name: 'a new operation is refused until every member knows it', size: 3, play: upgraded },
  { name: 'a level that is held stays until it is released', size: 3, play: held },
  { name: 'a node that does not know the level of its cluster stops', size: 3, play: outgrown },
];
