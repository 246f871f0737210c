/** The value of `sweepDueAt` for something that every sweep has to visit, and for something that none has to. */
export const EVERY_SWEEP = 0;
export const NO_SWEEP = Number.POSITIVE_INFINITY;

export interface Sweepable {
  /** The earliest time at which `sweep` has anything to do. An earlier call is harmless. */
  readonly sweepDueAt: number;
  /** The slot that holds this item, or `NO_SWEEP`. Only the schedule sets it. */
  sweepSlot: number;
  sweep(now: number): void;
}

/**
 * Decides which connections a sweep visits, so that an idle one costs nothing. Time is divided into slots of one sweep
 * interval, and each item waits in the slot in which it is due. An item whose due time moves later stays where it is,
 * and is placed again after its visit. So traffic that only postpones a timeout does not touch the schedule.
 */
export class SweepSchedule {
  readonly #intervalMs: number;
  readonly #slots = new Map<number, Set<Sweepable>>();
  /** The slot of the next sweep. All earlier ones are empty. */
  #nextSlot: number;

  constructor(intervalMs: number, now: number) {
    this.#intervalMs = intervalMs;
    this.#nextSlot = Math.floor(now / intervalMs);
  }

  /** Must be called whenever the item's `sweepDueAt` may have become earlier. */
  update(item: Sweepable): void {
    if (item.sweepSlot === this.#nextSlot) return;
    const slot = this.#slotOf(item);
    if (slot >= item.sweepSlot) return;
    this.delete(item);
    item.sweepSlot = slot;
    this.#slots.set(slot, (this.#slots.get(slot) ?? new Set()).add(item));
  }

  delete(item: Sweepable): void {
    this.#slots.get(item.sweepSlot)?.delete(item);
    item.sweepSlot = NO_SWEEP;
  }

  /** Whether the item would be visited too late, because a call of `update` is missing. */
  isLate(item: Sweepable): boolean {
    return this.#slotOf(item) < item.sweepSlot;
  }

  #slotOf({ sweepDueAt }: Sweepable): number {
    return Math.max(this.#nextSlot, Math.floor(sweepDueAt / this.#intervalMs));
  }

  /** Visits each item that is due, once. */
  sweep(now: number): void {
    const firstSlot = this.#nextSlot;
    // Timers drift, so two sweeps can fall into one slot. The second then takes the next slot early.
    const currentSlot = Math.floor(now / this.#intervalMs);
    const due: Sweepable[] = [];
    for (let slot = firstSlot; slot <= Math.max(firstSlot, currentSlot); slot += 1) {
      for (const item of this.#slots.get(slot) ?? []) due.push(item);
      this.#slots.delete(slot);
    }
    this.#nextSlot = currentSlot + 1;
    for (const item of due) item.sweepSlot = NO_SWEEP;
    for (const item of due) {
      item.sweep(now);
      this.update(item);
    }
  }
}
