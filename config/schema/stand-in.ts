/*
 * Ajv checks assertions on a JavaScript object, but an object that is stored as keys can be too large to build. Ajv
 * gets a stand-in instead, which has only what the assertions can tell apart.
 */
import { isObject } from '../../src/wire/json.ts';
import { MEMBER_COUNT, objectConstantsOf } from './assertions.ts';
import type { SchemaObject } from './keywords.ts';
import { NodeValues } from './node-values.ts';
import { type Members, NO_MEMBERS, type ValueNode } from './value-node.ts';
import { CHARACTERS_PER_UNIT, MAX_WORK_PER_STEP, type Meter, type Validation } from './work.ts';

const WORK_PER_NODE = 15;
/** Ajv's comparison of two objects reads these members before it counts the others. */
const METHOD_NAMES = ['constructor', 'valueOf', 'toString'];

export function standInFor(node: ValueNode, assertions: SchemaObject, meter: Meter): object {
  const members = node.members ?? NO_MEMBERS;
  const required = ((assertions.required ?? []) as string[]).filter(name => members.has(name));
  const constants = objectConstantsOf(assertions);
  const standIn =
    constants.length === 0
      ? Object.fromEntries(required.map(name => [name, true]))
      : comparableObject(members, required, maxMemberCountIn(constants), new NodeValues(meter));
  return Object.assign(standIn, { [MEMBER_COUNT]: members.size });
}

/**
 * Builds a truncated copy that compares with the constants as the stored object would. No constant has more than
 * `maxCount` members, so one extra member is enough to differ. Members are parsed lazily.
 */
function comparableObject(
  members: Members,
  required: readonly string[],
  maxCount: number,
  values: NodeValues,
): object {
  const names = new Set<string>();
  for (const name of members.keys()) if (names.add(name).size > maxCount) break;
  for (const name of [...required, ...METHOD_NAMES]) if (members.has(name)) names.add(name);
  const object = {};
  for (const name of names) {
    const get = () => {
      const node = members.get(name) as ValueNode;
      if (node.visibleText !== undefined) return values.valueOf(node, () => node.toJSON());
      return comparableObject(node.members ?? NO_MEMBERS, [], maxCount, values);
    };
    Object.defineProperty(object, name, { get, enumerable: true });
  }
  return object;
}

/** The most members that any object in these values has. Lists are never stored as keys, so they do not count. */
function maxMemberCountIn(constants: readonly object[]): number {
  let max = 0;
  const pending = [...constants];
  for (const object of pending) {
    const members = Object.values(object);
    max = Math.max(max, members.length);
    for (const member of members) if (isObject(member)) pending.push(member);
  }
  return max;
}

/** Comparing an object with a constant is one operation, which is charged for every node in the object. */
export function* chargeWholeValue(root: ValueNode, meter: Meter): Validation<void> {
  let work = 0;
  const levels: Iterator<ValueNode, void>[] = [[root].values()];
  for (let level = levels.at(-1); level !== undefined; level = levels.at(-1)) {
    const { done, value: node } = level.next();
    if (done) {
      levels.pop();
      continue;
    }
    work += WORK_PER_NODE + (node.text?.length ?? 0) / CHARACTERS_PER_UNIT;
    if (work >= MAX_WORK_PER_STEP) {
      meter.charge(work);
      work = 0;
    }
    if (node.members !== undefined) {
      if (node.indexMembers !== undefined) yield* node.indexMembers();
      levels.push(nodesOf(node.members));
    }
    meter.spend(WORK_PER_NODE);
    if (meter.isDue) yield meter.take();
  }
  meter.charge(work);
}

function* nodesOf(members: Members): Generator<ValueNode, void> {
  for (const name of members.keys()) yield members.get(name) as ValueNode;
}
