/*
 * Finds the layer around a section or a key, by asking each outer directory for its base key. A plain prefix must not pay
 * for that, so the requests go out with the first read of a feed, and take no watch. They are repeated before a view
 * publishes a change that may have moved values into a new base.
 */
import { baseKeyOf } from '../../config/document/base.ts';
import { parentsOf } from '../../config/document/paths.ts';
import { inBackground } from '../connection/background.ts';
import type { ClientContext } from '../context/context.ts';
import { type ClientError, ignoring } from '../errors.ts';
import type { SavedView } from './cache-file.ts';
import { nameOfTarget, type WatchHooks, type WatchTarget, watch } from './watch.ts';

interface FinderOwner {
  readonly stopped: AbortSignal;
  onAnswer(): void;
  outlastsDenial(denial: ClientError): boolean;
  /** An attempt has failed. The finder retries until it is stopped. */
  onRetry(error: ClientError): void;
  onFailure(error: Error): void;
}

export class LayerFinder {
  readonly #context: ClientContext;
  readonly #owner: FinderOwner;
  /** A layer stays one, so that its reader notices the loss of its base key. */
  readonly #layers = new Set<string>();
  #pendingCount = 0;

  constructor(context: ClientContext, owner: FinderOwner) {
    this.#context = context;
    this.#owner = owner;
  }

  get isPending(): boolean {
    return this.#pendingCount > 0;
  }

  /** It only grows, so it tells whether `layerAround` may have a new answer. */
  get layerCount(): number {
    return this.#layers.size;
  }

  /** The known layer that a key or a prefix begins with. */
  layerAround(name: string): string | undefined {
    if (this.#layers.size === 0) return undefined;
    return this.#directoriesOf(name).findLast(directory => this.#layers.has(directory));
  }

  add(layer: string): void {
    this.#layers.add(layer);
  }

  /** During an outage, the layers of a cache file stand in for the answers. */
  addSaved({ sections }: SavedView): void {
    for (const { target, entries } of sections)
      if ('prefix' in target && entries.some(({ key }) => key === baseKeyOf(target.prefix)))
        this.add(target.prefix);
  }

  /** Asks the directories around those of these targets that are in no known layer. A prefix has its own base key. */
  ask(targets: readonly WatchTarget[]): void {
    const directories = targets
      .filter(target => this.layerAround(nameOfTarget(target)) === undefined)
      .flatMap(target =>
        this.#directoriesOf(nameOfTarget(target)).filter(other => 'key' in target || other !== target.prefix),
      );
    for (const directory of new Set(directories)) {
      this.#pendingCount += 1;
      inBackground(() => this.#read(directory).then(this.#settle, this.#fail));
    }
  }

  /** The whole store is never a layer, but a whole namespace may be one. There, a leading slash is optional. */
  #directoriesOf(name: string): string[] {
    const directories = [...(name.startsWith('/') ? [] : ['']), ...parentsOf(name).map(path => `${path}/`)];
    return directories.filter(directory => /[^/]/.test(this.#context.absoluteKey(directory)));
  }

  /** A user who may not read the key gets the section alone. */
  async #read(directory: string): Promise<void> {
    const { stopped: signal, outlastsDenial, onRetry } = this.#owner;
    const hooks: WatchHooks = {
      onRetry,
      outlastsDenial: denial => denial.code !== 'DENIED' && outlastsDenial(denial),
      // The feeds get the same denial, and report it.
      onDenial() {},
    };
    // The first update is a read with the retries of a feed. The stream would be opened only for the second.
    const updates = watch(this.#context, { key: baseKeyOf(directory) }, { initial: true, signal }, hooks);
    const { value } = (await updates.next().catch(ignoring('DENIED', 'BAD_REQUEST', 'TOO_LARGE'))) ?? {};
    await updates.return();
    if (value?.type === 'reset' && value.entries.length > 0) this.add(directory);
  }

  readonly #settle = (): void => {
    this.#pendingCount -= 1;
    this.#owner.onAnswer();
  };

  readonly #fail = (error: Error): void => {
    if (!this.#owner.stopped.aborted) this.#owner.onFailure(error);
  };
}
