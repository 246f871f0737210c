import type { Finding } from '../../config/engine/findings.ts';
import type { Reading } from '../../config/engine/read.ts';
import type { Secret } from '../../config/engine/secrets.ts';
import { excerpt } from '../../src/wire/text.ts';
import { type Fault, isWithin, Pass, type Result } from './setting-pass.ts';
import type { SettingProblem, Validator } from './setting-values.ts';

/**
 * Derives the value of one setting from the merged document (config/engine/read.ts). The default supplies types and missing
 * values. Its properties are looked up directly, so that an update does not scan the entries.
 */
export class SettingReader {
  /** The problems found by the last `read`. */
  problems: SettingProblem[] = [];
  /** What else the last `read` has found. */
  findings: Finding[] = [];
  readonly #name: string;
  readonly #defaultValue: unknown;
  readonly #validator: Validator<unknown> | undefined;
  readonly #requiredIn: readonly string[] | undefined;
  /** The last successfully parsed value of each key. */
  #lastParsed: ReadonlyMap<string, unknown> = new Map();
  /** Undefined while the default applies. */
  #accepted: Result | undefined;

  /** `requiredIn` lists the layers of a setting that must not use its default. */
  constructor(
    name: string,
    defaultValue: unknown,
    validator: Validator<unknown> | undefined,
    requiredIn?: readonly string[],
  ) {
    this.#name = name;
    this.#defaultValue = defaultValue;
    this.#validator = validator;
    this.#requiredIn = requiredIn;
  }

  /** Whether the setting is required, and has never had a valid stored value. */
  get isMissing(): boolean {
    return this.#requiredIn !== undefined && this.#accepted === undefined;
  }

  /** The path of each stored part of the value, with the prefix of its layer. */
  get sources(): [path: string, prefix: string][] {
    return (this.#accepted?.sources ?? []).map(([path, { prefix }]) => [path, prefix]);
  }

  /**
   * Returns the stored value, or the default if there is none. An invalid layer keeps its last valid value. If it has had
   * none, the earlier layers apply. Ciphertext is never a last valid value. A required
   * setting keeps its last value in place of the default.
   */
  read(reading: Reading): unknown {
    const pass = new Pass(reading, this.#name, this.#defaultValue, this.#lastParsed);
    const previous = this.#accepted;
    this.#accepted = undefined;
    for (const candidate of pass.candidates) {
      const checked = pass.check(candidate, this.#validator);
      if (checked !== undefined) this.#accepted = checked;
      else if (previous?.layer === candidate.layer) this.#accepted = previous;
      if (this.#accepted !== undefined) break;
    }
    // An object whose stored members are all invalid or unknown consists of defaults.
    const absence = this.#accepted?.sources.length ? undefined : this.#absenceProblem(previous);
    if (absence !== undefined) this.#accepted = previous;
    for (const key of pass.encryptedKeys) pass.parsed.delete(key);
    this.#lastParsed = pass.parsed;
    this.problems = pass
      .faultsOf(this.#accepted)
      .map(fault => this.problemAt(fault, `${excerpt(fault.key)} ${fault.problem}`));
    if (absence !== undefined) this.problems.push(absence);
    this.findings = [...pass.hidden].map(([hiddenBy, keys]) => ({ code: 'hidden', keys, hiddenBy }));
    return this.#accepted === undefined ? this.#defaultValue : this.#accepted.value;
  }

  /** The last valid value stays with its layer when a base comes or goes. `indexOf` gives -1 for a layer that has gone. */
  renumberLayers(indexOf: (before: number) => number): void {
    if (this.#accepted === undefined) return;
    const { layer, sources } = this.#accepted;
    this.#accepted = {
      ...this.#accepted,
      layer: indexOf(layer),
      sources: sources.map(([path, source]) => [path, { ...source, layer: indexOf(source.layer) }]),
    };
  }

  /** The ciphertexts that `read` would use. */
  findSecrets(reading: Reading): Secret[] {
    const pass = new Pass(reading, this.#name, this.#defaultValue, new Map());
    for (const candidate of pass.candidates) {
      const secrets = pass.secretsOf(candidate);
      if (secrets.length > 0 || pass.check(candidate, this.#validator) !== undefined) return secrets;
    }
    return pass.secretsOf(undefined);
  }

  /** The keys that a process would find invalid if it started now. */
  findInvalidKeys(reading: Reading): string[] {
    const reader = new SettingReader(this.#name, this.#defaultValue, this.#validator, this.#requiredIn);
    reader.read(reading);
    return reader.problems.map(({ key }) => key);
  }

  /** The problem of having no valid stored value. Undefined unless the setting is required. */
  #absenceProblem(last: Result | undefined): SettingProblem | undefined {
    if (this.#requiredIn === undefined) return undefined;
    const name = this.#name;
    const layers = this.#requiredIn.map(prefix => excerpt(prefix)).join(' or ');
    const consequence = last === undefined ? '' : ': the setting keeps its last value';
    const message = `${excerpt(name)} is required, but has no valid value in ${layers}${consequence}`;
    const key = last?.key ?? `${this.#requiredIn.at(-1)}${name}`;
    return { name, key, message, usesDefault: last === undefined };
  }

  /** Says what is used instead of an invalid key. */
  problemAt({ layer, key, path }: Omit<Fault, 'problem'>, description: string): SettingProblem {
    const [source] = (this.#accepted?.sources ?? [])
      .filter(([other]) => isWithin(path, other) || isWithin(other, path))
      .flatMap(([, stored]) => (stored.layer <= layer ? stored : []))
      .sort((a, b) => b.layer - a.layer);
    let consequence = source === undefined ? 'uses its default' : 'keeps its last value';
    if (source !== undefined && source.layer < layer)
      consequence = `uses the value in ${excerpt(source.prefix)}`;
    const message = `${description}: the setting ${consequence}`;
    return { name: this.#name, key, message, usesDefault: source === undefined };
  }
}
