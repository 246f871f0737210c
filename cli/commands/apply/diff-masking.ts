/* Decides which values the diff of `apply` masks. A path is secret in a layer if it is in a layer above or below it. */
import { BASE_PATH, type FlatMember, type MemberChange } from '../../../client/tooling/apply/members.ts';
import { policiesNear } from '../../../config/document/policy-index.ts';
import { isSensitive } from '../../../config/document/sensitive.ts';
import { holdsLikelySecret } from '../../../config/engine/secrets.ts';

type Patterns = Parameters<typeof isSensitive>[0][number];

export type ChangeMasking = (change: MemberChange) => boolean;

export class DiffMasking {
  readonly #policies: readonly Patterns[];
  readonly #stacks: readonly (readonly string[])[];

  /** Each stack has the prefixes that some reader merges. */
  constructor(policies: readonly Patterns[], stacks: readonly (readonly string[])[]) {
    this.#policies = policies.filter(
      ({ sensitive = [], encrypt = [] }) => sensitive.length + encrypt.length > 0,
    );
    this.#stacks = stacks;
  }

  /** For the changes whose values come from these layers. */
  of(prefixes: readonly string[]): ChangeMasking {
    const named = new Set(prefixes);
    const related = new Set(this.#stacks.filter(stack => stack.some(prefix => named.has(prefix))).flat());
    // Most layers share their patterns, so one of each kind is enough.
    const kinds = new Map([...related.union(named)].map(one => [this.#patternsOf(one), one]));
    const isSecret = (path: string, { key, text }: FlatMember): boolean => {
      const holder = prefixes.find(prefix => key?.startsWith(prefix)) ?? prefixes[0] ?? '';
      const paths = [...new Set([path, key?.slice(holder.length) ?? path])];
      const keys = [...kinds.values()].flatMap(prefix => paths.map(one => prefix + one));
      return (
        holdsLikelySecret(holder + path, text) || keys.some(one => isSensitive(this.#policies, one, text))
      );
    };
    return ({ path, before, after }) =>
      path !== BASE_PATH && [before, after].some(member => member !== undefined && isSecret(path, member));
  }

  /** Equal for layers in which the same paths are secret. */
  #patternsOf(layer: string): string {
    return JSON.stringify(
      policiesNear(this.#policies, layer).map(({ prefix, sensitive, encrypt }) =>
        prefix.startsWith(layer) ? { inside: prefix.slice(layer.length), sensitive, encrypt } : { layer },
      ),
    );
  }
}
