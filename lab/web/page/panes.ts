import type { LogView, ProgressView } from '../../../server/replica/view.ts';
import { termAt } from '../../cluster/view-changes.ts';
import { explainUnknownKeys, type Scene, type SceneEvent, type SceneNode } from '../sandbox/scene.ts';
import { button, elementById, html, setAttributes, setText, termClass } from './dom.ts';

/** The width of an entry and of a node's name in the logs, in pixels. */
const ENTRY_WIDTH_PX = 26;
const NAME_WIDTH_PX = 44;
const MAX_EVENTS_SHOWN = 60;

/**
 * Draws the logs as rows of boxes, one row per node, as in Figure 7 of the Raft paper. Each follower's row has marks for the
 * `matchIndex` and `nextIndex` that the latest leader keeps for it.
 */
export class LogsPane {
  readonly #pane = elementById('logs');
  /** Cells by row and column; the first row has the indexes. */
  readonly #rows = new Map<string, { readonly row: HTMLElement; readonly cells: HTMLElement[] }>();
  #scene: Scene | undefined;
  /** The index of the entry in the first column. */
  #firstIndex = 1;

  constructor() {
    // Entries are described on hover. Describing all of them up front would use too much memory.
    this.#pane.addEventListener('pointerover', ({ target }) => {
      for (const [id, { cells }] of this.#rows) {
        const column = cells.indexOf(target as HTMLElement);
        const log = logOf(this.#scene?.nodes.get(id));
        if (column !== -1)
          setAttributes(cells[column] ?? this.#pane, {
            title: log && describeEntry(log, this.#firstIndex + column),
          });
      }
    });
  }

  draw(scene: Scene): void {
    this.#scene = scene;
    const nodes = [...scene.nodes.values()];
    const logs = nodes.flatMap(node => logOf(node) ?? []);
    elementById('logs-card').hidden = scene.stage < 4;
    const columns = Math.max(6, Math.floor((this.#pane.clientWidth - NAME_WIDTH_PX) / ENTRY_WIDTH_PX));
    const last = Math.max(0, ...logs.map(log => log.last));
    const first = Math.max(1, last + 2 - columns); // the last column is for `nextIndex`
    this.#firstIndex = first;
    const rowNames = ['', ...nodes.map(({ id }) => id)];
    for (const [name, { row }] of this.#rows) {
      if (rowNames.includes(name)) continue;
      row.remove();
      this.#rows.delete(name);
    }
    for (const name of rowNames) this.#ensureRow(name, columns);
    this.#drawIndexes(first);
    const [leader] = scene.leaders.toSorted((a, b) => b.term - a.term);
    const progress = leader && scene.nodes.get(leader.id)?.view?.progress;
    for (const node of nodes)
      this.#drawLog(
        node,
        first,
        progress?.find(({ id }) => id === node.id),
      );
  }

  #ensureRow(name: string, columns: number): void {
    let line = this.#rows.get(name);
    if (line === undefined) {
      const row = html('div', {
        class: name === '' ? 'indexes' : 'log',
        role: name === '' ? 'presentation' : 'img',
      });
      row.append(html('b', {}, name));
      line = { row, cells: [] };
      this.#rows.set(name, line);
    }
    if (line.row.parentElement === null) this.#pane.append(line.row);
    while (line.cells.length > columns) line.cells.pop()?.remove();
    while (line.cells.length < columns) {
      const cell = html('span');
      line.cells.push(cell);
      line.row.append(cell);
    }
  }

  #drawIndexes(first: number): void {
    // Label only every fifth column once the indexes are long enough to overlap.
    const step = first + 99 >= 1_000 ? 5 : 1;
    for (const [column, cell] of this.#rows.get('')?.cells.entries() ?? [])
      setText(cell, (first + column) % step === 0 ? String(first + column) : '');
  }

  #drawLog(node: SceneNode, first: number, progress: ProgressView | undefined): void {
    const { id, view } = node;
    const log = logOf(node);
    const { row, cells = [] } = this.#rows.get(id) ?? {};
    if (row === undefined) return;
    const name = view === undefined ? `${id} is down` : id;
    setAttributes(row, {
      class: view === undefined ? 'log down' : 'log',
      'aria-label': log === undefined ? name : `${describeLog(name, log)}${describeProgress(progress)}`,
      'data-note': noteOnLog(log, first),
    });
    // The name stands in for the entry before the first column, as for a new leader's `matchIndex` of 0.
    setAttributes(row.firstElementChild ?? row, { 'data-match': progress?.matchIndex === first - 1 });
    for (const [column, cell] of cells.entries()) {
      const index = first + column;
      const term = log === undefined ? undefined : termAt(log, index);
      const isInLog = log !== undefined && index <= log.last;
      const isCompacted = isInLog && index <= log.base;
      const state = isCompacted
        ? 'taken'
        : !isInLog || term === undefined
          ? 'none'
          : index <= log.commit
            ? 'committed'
            : 'open';
      setAttributes(cell, {
        class: `${state} ${state === 'none' || isCompacted ? '' : termClass(term)}`.trim(),
        'data-match': index === progress?.matchIndex,
        'data-next': index === progress?.nextIndex,
      });
      setText(cell, isCompacted || term === undefined ? '' : String(term));
    }
  }
}

function logOf(node: SceneNode | undefined): LogView | undefined {
  return node?.view?.log ?? node?.storedLog;
}

/** Explains a row without boxes whose log is not empty. */
function noteOnLog(log: LogView | undefined, firstIndex: number): string | undefined {
  if (log === undefined) return 'its log is not known';
  return log.last > 0 && log.last < firstIndex ? `← ends at entry ${log.last}` : undefined;
}

function describeEntry(log: LogView, index: number): string | undefined {
  if (index > log.last) return undefined;
  if (index <= log.base) return `entry ${index}: it is in the snapshot`;
  const [term, text] = log.entries[index - (log.last - log.entries.length + 1)] ?? [];
  return `entry ${index}, term ${term}: ${text}`;
}

function describeLog(id: string, { base, last, commit, entries }: LogView): string {
  const terms = entries.map(([term]) => term);
  const snapshot = base > 0 ? `, a snapshot up to ${base}` : '';
  return `${id}: entries up to ${last}, committed up to ${commit}${snapshot}; latest terms ${terms.slice(-8).join(' ')}`;
}

function describeProgress(progress: ProgressView | undefined): string {
  if (progress === undefined) return '';
  const { matchIndex, nextIndex } = progress;
  return `; the leader has matchIndex ${matchIndex}${nextIndex === undefined ? '' : ` and nextIndex ${nextIndex}`}`;
}

const CHAR_WIDTH_PX = 7;
/** The share of the table's width that the key column takes. */
const KEY_COLUMN_SHARE = 0.26;

interface KeyRow {
  readonly row: HTMLTableRowElement;
  readonly name: HTMLButtonElement;
  readonly cells: HTMLTableCellElement[];
}

/**
 * The keys of all nodes side by side. Values that differ from the others are marked. Elements are reused, because a browser is slow
 * to free those that are replaced many times a second.
 */
export class KeysPane {
  readonly #run: (line: string) => void;
  readonly #headerRow = html('tr', {}, html('td'));
  readonly #body = html('tbody');
  readonly #table = html('table', {}, html('thead', {}, this.#headerRow), this.#body);
  readonly #emptyText = html('span');
  readonly #promptHint = html('span', { class: 'prompt-hint' }, ' Type: set /app/db pg');
  readonly #emptyNotice = html('p', { class: 'empty' }, this.#emptyText, this.#promptHint);
  readonly #truncationNotice = html('p', { class: 'empty' });
  readonly #rows: KeyRow[] = [];

  /** `run` executes the command that shows a whole value. */
  constructor(run: (line: string) => void) {
    this.#run = run;
    const list = button('List them all', () => run('list'), { class: 'quiet' });
    this.#truncationNotice.append(html('span'), ' ', list);
    elementById('keys').append(this.#emptyNotice, this.#table, this.#truncationNotice);
  }

  draw(scene: Scene): void {
    const nodes = [...scene.nodes.values()];
    const stores = nodes.map(({ view }) => new Map(view?.keys ?? []));
    const keys = [...new Set(stores.flatMap(store => [...store.keys()]))].sort();
    const size = Math.max(0, ...nodes.map(({ view }) => view?.size ?? 0));
    const unknownKeysReason = explainUnknownKeys(scene);
    setText(elementById('keys-count'), size > 1 ? `${size} keys` : '');
    setText(this.#emptyText, unknownKeysReason ?? 'No keys yet.');
    this.#promptHint.hidden = unknownKeysReason !== undefined;
    this.#emptyNotice.hidden = keys.length > 0;
    this.#table.hidden = keys.length === 0;
    this.#truncationNotice.hidden = size <= keys.length;
    if (this.#truncationNotice.firstElementChild)
      setText(this.#truncationNotice.firstElementChild, `The first ${keys.length} of ${size} keys.`);
    resize(this.#headerRow, nodes.length + 1, () => html('th', { scope: 'col' }));
    for (const [position, { id }] of nodes.entries())
      setText(this.#headerRow.children[position + 1] ?? this.#headerRow, id);
    while (this.#rows.length > keys.length) this.#rows.pop()?.row.remove();
    while (this.#rows.length < keys.length) this.#rows.push(this.#makeRow());
    const width = (this.#table.clientWidth * (1 - KEY_COLUMN_SHARE)) / Math.max(1, nodes.length);
    for (const [position, key] of keys.entries()) {
      const row = this.#rows[position];
      const values = stores.map((store, node) =>
        nodes[node]?.view === undefined ? undefined : (store.get(key) ?? '–'),
      );
      if (row !== undefined) drawRow(row, key, values, Math.floor(width / CHAR_WIDTH_PX));
    }
  }

  #makeRow(): KeyRow {
    const name = button('', () => this.#run(commandFor(name.title)));
    const row = html('tr', {}, html('th', { scope: 'row' }, name));
    this.#body.append(row);
    return { row, name, cells: [] };
  }
}

/** The command that reads a key. Unusual names need a JSON request, and for a long key only its prefix is known. */
function commandFor(key: string): string {
  if (key.endsWith('…')) return JSON.stringify({ op: 'list', prefix: key.slice(0, -1), values: true });
  return /^[\w/.-]+$/.test(key) ? `get ${key}` : JSON.stringify({ op: 'get', key });
}

/** Adds or removes children until an element has `count` of them. */
function resize(parent: Element, count: number, make: () => Element): void {
  while (parent.children.length > count) parent.lastElementChild?.remove();
  while (parent.children.length < count) parent.append(make());
}

/** Draws a key's value at each node (undefined: the node is down). Equal neighbours share a cell if the value is too wide. */
function drawRow(
  { row, name, cells }: KeyRow,
  key: string,
  values: readonly (string | undefined)[],
  maxChars: number,
): void {
  resize(row, values.length + 1, () => html('td'));
  cells.splice(0, cells.length, ...row.querySelectorAll('td'));
  setAttributes(name, { title: key });
  setText(name, key);
  const commonValue = mostCommon(values.filter(value => value !== undefined));
  for (const [column, cell] of cells.entries()) {
    const value = values[column];
    const isLong = value !== undefined && value.length > maxChars;
    const isShared = isLong && column > 0 && values[column - 1] === value;
    let span = 1;
    while (isLong && column + span < values.length && values[column + span] === value) span += 1;
    cell.hidden = isShared;
    setAttributes(cell, {
      class: value === undefined ? 'down' : value === commonValue ? undefined : 'other',
      colspan: span > 1 && !isShared ? span : undefined,
      title: value,
    });
    setText(cell, value ?? '');
  }
}

function mostCommon(values: readonly (string | undefined)[]): string | undefined {
  const counts = new Map<string | undefined, number>();
  for (const value of values) counts.set(value, (counts.get(value) ?? 0) + 1);
  return [...counts].sort((a, b) => b[1] - a[1])[0]?.[0];
}

interface EventActions {
  /** Rewinds to a time; undefined if the source does not support this. */
  readonly goTo: ((time: number) => void) | undefined;
  show(event: SceneEvent): void;
}

/** The list of events, the latest first. */
export class EventsPane {
  readonly #list = elementById('events');
  #renderedEvents: readonly SceneEvent[] = [];

  constructor() {
    setAttributes(this.#list, { tabindex: 0 }); // the list scrolls, so it must be focusable
  }

  draw({ events }: Scene, actions: EventActions): void {
    const latest = events.slice(-MAX_EVENTS_SHOWN).reverse();
    const rendered = this.#renderedEvents;
    if (latest.length === rendered.length && latest.every((item, index) => item === rendered[index])) return;
    const existingRows = new Map(rendered.map((event, index) => [event, this.#list.children[index]]));
    this.#renderedEvents = latest;
    const focused = this.#list.querySelector<HTMLElement>(':focus');
    this.#list.replaceChildren(...latest.map(item => existingRows.get(item) ?? renderEvent(item, actions)));
    focused?.focus({ preventScroll: true });
  }
}

function renderEvent(event: SceneEvent, { goTo, show }: EventActions): HTMLElement {
  const { at, kind, text } = event;
  const time = `${(at / 1_000).toFixed(2)} s`;
  const onClick = () => {
    goTo?.(at);
    show(event);
  };
  const timeLabel =
    goTo === undefined ? html('time', {}, time) : button(time, onClick, { title: 'go back to this moment' });
  return html('li', { class: kind }, timeLabel, html('span', {}, text));
}
