/* The keys of layers before and after a run, including those of the layers that the run leaves alone. */

import { baseKeyOf, formatBase } from '../../../config/document/base.ts';
import type { LayerTexts, Texts } from '../../../config/engine/environment.ts';
import type { Client } from '../../client.ts';
import { readChains } from '../../config/bases.ts';
import { contextOfClient } from '../../config/target.ts';
import { ignoring } from '../../errors.ts';
import { readState } from '../../keys/key-state.ts';
import { textsOf } from '../../keys/surroundings.ts';
import type { LayerPlan } from './plan-layers.ts';

export type Moment = 'before' | 'after';

/** Reads each layer at most once, and only when it is asked for. */
export class StoredLayers {
  readonly #client: Client;
  readonly #plans: ReadonlyMap<string, LayerPlan>;
  readonly #texts = new Map<string, Promise<Texts | undefined>>();
  readonly #baseTexts = new Map<string, Promise<string | undefined>>();

  constructor(client: Client, plans: readonly LayerPlan[]) {
    this.#client = client;
    this.#plans = new Map(plans.map(plan => [plan.layer.prefix, plan]));
  }

  /** Undefined if the user may not read the layer. */
  async readLayer(prefix: string, moment: Moment): Promise<Texts | undefined> {
    const plan = this.#plans.get(prefix);
    if (plan !== undefined) return plan.texts[moment];
    if (!this.#texts.has(prefix)) this.#texts.set(prefix, this.#fetchLayer(prefix).catch(ignoring('DENIED')));
    return this.#texts.get(prefix);
  }

  /** Undefined if the user may not read one of the layers. */
  async readStack(prefixes: readonly string[], moment: Moment): Promise<LayerTexts[] | undefined> {
    const stack = await Promise.all(
      prefixes.map(async prefix => ({ prefix, texts: await this.readLayer(prefix, moment) })),
    );
    return stack.every((layer): layer is LayerTexts => layer.texts !== undefined) ? stack : undefined;
  }

  /** Each layer over the bases that the store gives it, lowest first. `fallback` stands in for a missing base key. */
  readChains(
    layers: readonly string[],
    moment: Moment,
    fallback: (layer: string) => string | undefined = () => undefined,
  ): Promise<string[][]> {
    return readChains(layers, async prefixes => {
      const texts = await Promise.all(prefixes.map(prefix => this.#readBaseText(prefix, moment)));
      return new Map(
        prefixes.map((prefix, index) => [
          baseKeyOf(prefix),
          texts[index] ?? formatBase(prefix, fallback(prefix)),
        ]),
      );
    });
  }

  /** The text of the key that names a layer's base. Undefined if it is missing, or the user may not read it. */
  async #readBaseText(prefix: string, moment: Moment): Promise<string | undefined> {
    if (this.#plans.has(prefix) || this.#texts.has(prefix))
      return (await this.readLayer(prefix, moment))?.get(baseKeyOf(prefix));
    if (!this.#baseTexts.has(prefix))
      this.#baseTexts.set(prefix, this.#fetchBaseText(prefix).catch(ignoring('DENIED')));
    return this.#baseTexts.get(prefix);
  }

  async #fetchLayer(prefix: string): Promise<Texts> {
    const { entries } = await readState(contextOfClient(this.#client), { keys: prefix, base: prefix }, {});
    return textsOf([...entries.values()].filter(({ lease }) => lease === undefined));
  }

  async #fetchBaseText(prefix: string): Promise<string | undefined> {
    return (await this.#client.get(baseKeyOf(prefix))).value ?? undefined;
  }
}
