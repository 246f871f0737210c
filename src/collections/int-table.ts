const INITIAL_ROWS = 16;

/** A growing table of 32-bit integers. It is stored outside V8's heap, so its size cannot abort the process. */
export class IntTable<Column extends number> {
  readonly #width: number;
  #cells: Int32Array;
  #size = 0;

  /** `columns` numbers the columns from 0. */
  constructor(columns: Readonly<Record<string, Column>>) {
    this.#width = Object.keys(columns).length;
    this.#cells = new Int32Array(INITIAL_ROWS * this.#width);
  }

  get size(): number {
    return this.#size;
  }

  /** Appends a row of zeros, and returns its number. */
  addRow(): number {
    if (this.#size * this.#width === this.#cells.length) {
      const cells = new Int32Array(2 * this.#cells.length);
      cells.set(this.#cells);
      this.#cells = cells;
    }
    this.#size += 1;
    return this.#size - 1;
  }

  get(row: number, column: Column): number {
    return this.#cells[row * this.#width + column] as number;
  }

  set(row: number, column: Column, value: number): void {
    this.#cells[row * this.#width + column] = value;
  }
}
