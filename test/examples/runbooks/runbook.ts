import { readFileSync } from 'node:fs';
import { expect } from 'chai';

type Placeholders = Readonly<Record<string, string>>;

export const NODES = 'n1=10.0.0.1:7001,n2=10.0.0.2:7001,n3=10.0.0.3:7001';
export const DATA = '/var/lib/raftline';

const LISTING = /(?:Save this as `([^`]+)`.*\n\n)?^```\w+\n([\s\S]*?)^```$/gm;

export function readProjectFile(path: string): string {
  return readFileSync(new URL(`../../../${path}`, import.meta.url), 'utf8');
}

function fillIn(text: string, values: Placeholders): string {
  let filled = text;
  for (const [placeholder, value] of Object.entries({ DIR: DATA, ...values }))
    filled = filled.replaceAll(new RegExp(`(?<!\\w)${placeholder}(?!\\w)`, 'g'), value);
  return filled;
}

/**
 * A section of a guide, up to the next heading. Its commands are the lines of code blocks without a language, and
 * `raftline …` in its text.
 */
export class Runbook {
  /** The code blocks that have a language, such as files and programs. */
  readonly listings: { readonly file: string | undefined; readonly content: string }[] = [];
  readonly #commands: string[] = [];
  readonly #quotes: string[] = [];

  /** With `row`, the other rows of a table are left out, since they are alternatives. */
  constructor(guide: string, heading: string, row?: string) {
    const sections = readProjectFile(`docs/guides/${guide}.md`).split(/^#{2,} /m);
    const section = sections.find(text => text.startsWith(`${heading}\n`));
    if (section === undefined) throw new Error(`${guide}.md has no section ${heading}`);
    const lines = section
      .split('\n')
      .filter(line => !line.startsWith('|') || line.startsWith(`| ${row ?? ''}`));
    if (row !== undefined) expect(section).to.include(`| ${row}`);
    const text = lines.join('\n').replace(LISTING, (_, file: string | undefined, content: string) => {
      this.listings.push({ file, content });
      return '';
    });
    for (const [, block, quote] of text.matchAll(/```\n([^`]*)```|`([^`]+)`/g)) {
      if (block !== undefined) this.#commands.push(...block.trim().split(/\s*\n\s*/));
      else if (quote?.startsWith('raftline ')) this.#commands.push(quote);
      else if (quote !== undefined) this.#quotes.push(quote);
    }
  }

  /** Runs a test, which must take every command of the section. */
  static async follow(
    [guide, heading, row]: ConstructorParameters<typeof Runbook>,
    test: (steps: Runbook) => Promise<void>,
  ): Promise<void> {
    const steps = new Runbook(guide, heading, row);
    await test(steps);
    expect(steps.#commands, `commands of "${heading}" that did not run`).to.deep.equal([]);
  }

  /** The next command, with its placeholders filled in. */
  next(values: Placeholders = {}): string {
    const command = this.#commands.shift();
    if (command === undefined) throw new Error('the section has no more commands');
    return fillIn(command, values);
  }

  /** The next code span that starts with this text, such as flags to add. */
  quote(start: string, values: Placeholders = {}): string {
    const index = this.#quotes.findIndex(quote => quote.startsWith(start));
    if (index === -1) throw new Error(`the section does not quote ${start}`);
    return fillIn(this.#quotes.splice(0, index + 1).at(-1) ?? '', values);
  }
}
