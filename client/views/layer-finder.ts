/*
 * Finds the layer that contains a section or a key, by reading the base key of each outer directory. Most prefixes are
 * in no layer and must not get slower, so these reads go out in parallel with a feed's first read, and open no watch.
 * They are repeated before a view publishes a change that may have moved values into a new base.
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
  /** A layer is never removed from this set, so that its reader notices if the base key vanishes. */
  readonly #layers = new Set<string>();
  #pendingCount = 0;

  constructor(context: ClientContext, owner: FinderOwner) {
    this.#context = context;
    this.#owner = owner;
  }

  get isPending(): boolean {
    return this.#pendingCount > 0;
  }

  /** The count only grows, so a change means that `layerAround` may have a new answer. */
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

  /** During an outage, takes the layers from a cache file instead of the cluster. */
  addSaved({ sections }: SavedView): void {
    for (const { target, entries } of sections)
      if ('prefix' in target && entries.some(({ key }) => key === baseKeyOf(target.prefix)))
        this.add(target.prefix);
  }

  /**
   * Looks for the layer of each target that is in no known layer. A prefix's own base key is skipped, since its feed
   * reads that key.
   */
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
    // Takes only the first update of a watch. That is a plain read with a feed's retry logic, and opens no stream.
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
