import type { CoreCluster } from '../../sim/core/core-cluster.ts';

interface Read {
  readonly node: string;
  readonly number: number;
  answer?: string;
}

/** The reads of a story, and their answers. The nodes have no keys, so a read returns the latest write. */
export class StoryReads {
  readonly #reads: Read[] = [];
  /** The entries that a `disk` line creates have no values that the reader knows. */
  readonly #writtenValues = new Set<unknown>();

  /** Takes note of a line of the scenario. */
  onCommand(line: string): void {
    const [command, node = '', ...args] = line.trim().split(/\s+/);
    if (command === 'read') this.#reads.push({ node, number: Number(args[0]) });
    if (command === 'propose') for (const value of args) this.#writtenValues.add(value);
  }

  /** Answers each read whose node has got a read index and has applied it (thesis §6.4). Returns the new answers. */
  answerConfirmedReads(cluster: CoreCluster): string[] {
    return this.#reads.flatMap(read => {
      const { node, number, answer } = read;
      const grant = cluster.grantedReads(node).find(granted => granted.number === number);
      if (answer !== undefined || grant === undefined) return [];
      const { commitIndex } = cluster.core(node).state;
      if (commitIndex < grant.index) return [];
      const value = cluster.applied(node).findLast(command => this.#writtenValues.has(command));
      const result = `${value === undefined ? '' : ` with "${value}"`}, as of entry ${commitIndex}`;
      read.answer = `${node} answers read ${number}${commitIndex === 0 ? ': nothing is written yet' : result}.`;
      return [read.answer];
    });
  }

  /** A sentence for each read so far. */
  get sentences(): string[] {
    return this.#reads.map(
      ({ node, number, answer }) => answer ?? `${node} has not answered read ${number}.`,
    );
  }
}
