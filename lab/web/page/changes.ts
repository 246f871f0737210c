import type { NodeView } from '../../../server/replica/view.ts';
import type { Scene } from '../sandbox/scene.ts';
import { elementById, html } from './dom.ts';

interface Change {
  readonly value: string;
  readonly isCommitted: boolean;
}

/**
 * A simplified log view for beginners, with one box per written value. Other entries and terms are hidden. A node without a log
 * shows only its current value. A failed node is shown as not replying, because its disk is not empty.
 */
export class ChangesPane {
  readonly #table = html('table');
  #renderedKey = '';

  constructor() {
    document.getElementById('changes-card')?.remove();
    const title = html('h2', {}, 'What each computer has written down');
    elementById('guide').after(html('section', { class: 'card', id: 'changes-card' }, title, this.#table));
  }

  draw(scene: Scene): void {
    const logs = [...scene.nodes.values()].map(({ id, view }) => [id, view && changesIn(view)] as const);
    const indexes = [...new Set(logs.flatMap(([, changes = []]) => [...changes.keys()]))].sort(
      (a, b) => a - b,
    );
    const renderKey = JSON.stringify(logs.map(([id, changes]) => [id, changes && [...changes]]));
    if (renderKey === this.#renderedKey) return;
    this.#renderedKey = renderKey;
    const rows = logs.map(([id, changes]) => {
      const name = html('th', { scope: 'row' }, id);
      const noReplyCell = html('td', { class: 'silent', colspan: indexes.length || 1 }, 'no answer');
      if (changes === undefined) return html('tr', {}, name, noReplyCell);
      const cells = indexes.map(index => {
        const change = changes.get(index);
        const kind = change?.isCommitted ? 'committed' : 'open';
        return html('td', {}, ...(change === undefined ? [] : [html('span', { class: kind }, change.value)]));
      });
      return html('tr', {}, name, ...cells);
    });
    this.#table.replaceChildren(html('tbody', {}, ...rows));
  }
}

/** The values that a node has written, by log index. */
function changesIn(view: NodeView): ReadonlyMap<number, Change> {
  const changes = new Map<number, Change>();
  const { log, keys } = view;
  if (log === undefined)
    return new Map(keys.map(([, value], position) => [position, { value, isCommitted: true }]));
  for (const [position, [, , set]] of log.entries.entries()) {
    const index = log.last - log.entries.length + 1 + position;
    if (set !== undefined) changes.set(index, { value: set.value, isCommitted: index <= log.commit });
  }
  return changes;
}
