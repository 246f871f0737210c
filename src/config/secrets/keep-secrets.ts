/* Puts the stored secrets back into a JSON value whose new version leaves them blank. */
import { jsonTextOf } from '../../document/flatten.ts';
import { trimName } from '../../document/shape.ts';
import {
  type ConfigMap,
  type ConfigNode,
  type JsonParser,
  Literal,
  unlessTooComplex,
} from '../../document/tree.ts';
import type { PlanPolicy } from '../planning/goals.ts';
import { isBlankText, isSecret } from '../secrets.ts';

/** Returns `wanted` itself if it lacks no secret, and `stored` if nothing else differs. */
export function restoreSecretMembers(
  policies: readonly PlanPolicy[],
  key: string,
  stored: string,
  wanted: string,
  parseJson: JsonParser,
): string {
  const restored = unlessTooComplex(() => {
    const [old, next] = [parseJson(stored), parseJson(wanted)];
    const text = jsonTextOf(restore(policies, key, old, next) ?? next, key);
    if (text === jsonTextOf(next, key)) return wanted;
    return text === jsonTextOf(old, key) ? stored : text;
  });
  return restored ?? wanted;
}

/** `wanted` is undefined for a missing member, and so is the result if that has no secret. */
function restore(
  policies: readonly PlanPolicy[],
  key: string,
  stored: ConfigNode,
  wanted: ConfigNode | undefined,
): ConfigNode | undefined {
  if (stored instanceof Map) {
    if (!(wanted instanceof Map) && !isBlankNode(wanted)) return wanted;
    const members: ConfigMap = new Map(wanted instanceof Map ? wanted : []);
    for (const [name, old] of stored) {
      const member = restore(policies, `${key}/${trimName(name)}`, old, members.get(name));
      if (member !== undefined) members.set(name, member);
    }
    return members.size === 0 ? wanted : members;
  }
  if (Array.isArray(stored)) {
    if (Array.isArray(wanted) && wanted.length > 0) return restoreItems(policies, key, stored, wanted);
    const hasSecret = stored.some(
      (item, index) => restore(policies, `${key}/${index}`, item, undefined) !== undefined,
    );
    return hasSecret && isBlankNode(wanted) ? stored : wanted;
  }
  return isBlankNode(wanted) && isSecret(policies, { key, text: textOf(stored) }) ? stored : wanted;
}

/**
 * Items may have been reordered, and one user must not get the password of another. So an item is identified by its
 * `name`, or else its first string that is no secret, or else its index. An ambiguous item gets no secret.
 */
function restoreItems(
  policies: readonly PlanPolicy[],
  key: string,
  stored: readonly ConfigNode[],
  wanted: readonly ConfigNode[],
): ConfigNode[] {
  const idOf = (item: ConfigNode, index: number): string => {
    const labels = [...(item instanceof Map ? item : [])].filter(
      ([name, text]) =>
        typeof text === 'string' &&
        text !== '' &&
        !isSecret(policies, { key: `${key}/${index}/${name}`, text }),
    );
    return JSON.stringify(labels.find(([name]) => name === 'name') ?? labels[0] ?? index);
  };
  const ids = stored.map(idOf);
  const [firsts, lasts] = [
    new Map(ids.map((id, index) => [id, index] as const).reverse()),
    new Map(ids.map((id, index) => [id, index])),
  ];
  return wanted.map((item, index) => {
    const id = idOf(item, index);
    const only = firsts.get(id) === lasts.get(id) ? firsts.get(id) : undefined;
    const old = only === undefined ? undefined : stored[only];
    return old === undefined ? item : (restore(policies, `${key}/${only}`, old, item) ?? item);
  });
}

function isBlankNode(node: ConfigNode | undefined): boolean {
  if (node instanceof Map) return node.size === 0;
  return Array.isArray(node) ? node.length === 0 : node === undefined || isBlankText(textOf(node));
}

function textOf(leaf: string | Literal | null): string {
  return leaf instanceof Literal ? leaf.text : (leaf ?? 'null');
}
