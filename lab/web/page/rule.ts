import type { Decision } from '../../cluster/view-changes.ts';
import type { DecisionStack, SceneEvent } from '../sandbox/scene.ts';
import { DEFAULT_RULE_LOCATIONS, findLine } from '../usual-rules.ts';
import { elementById, html } from './dom.ts';
import { type SourceLine, SourceMap } from './source-map.ts';

/** The source lines shown before and after the line of the decision. A tall window shows more. */
const CONTEXT_LINES = 2;
const TALL_CONTEXT_LINES = 8;
const MIN_TALL_WINDOW_PX = 900;

/** A stack frame in one of the page's bundles: its URL, line and column. */
const BUNDLE_FRAME = /(https?:\S*\/lab\/web\/page\/[\w-]+\.js):(\d+):(\d+)/g;

interface SourceLocation extends SourceLine {
  readonly lines: readonly string[];
}

const sourceMaps = new Map<string, Promise<SourceMap | undefined>>();
const sources = new Map<string, Promise<string | undefined>>();

/** Shows the line of code that made the last decision. */
export class RulePane {
  readonly #card = elementById('rule-card');
  readonly #pane = elementById('rule');
  #shownEvent: SceneEvent | undefined;
  /** The lines around the decision, the farthest first. */
  #contextLines: readonly HTMLElement[] = [];

  constructor() {
    // These decide how much height is left for the rule.
    const observer = new ResizeObserver(() => requestAnimationFrame(() => this.#fit()));
    for (const element of [
      document.body,
      ...['guide', 'logs-card', 'answer-card'].map(id => elementById(id)),
    ])
      observer.observe(element);
  }

  /** Shows the source line behind an event. For simulated nodes, the line comes from the event's stack trace. */
  async show(event: SceneEvent): Promise<void> {
    if (event === this.#shownEvent) return;
    this.#shownEvent = event;
    const { rule, decision, text } = event;
    const location = (await locationFromStack(rule)) ?? (decision && (await defaultLocationOf(decision)));
    if (this.#shownEvent !== event || location === undefined) return; // a newer event may have been selected meanwhile
    const { file, line, lines } = location;
    const directory = /^stages\/([^/]+)\//.exec(file)?.[1];
    const contextLines = innerHeight >= MIN_TALL_WINDOW_PX ? TALL_CONTEXT_LINES : CONTEXT_LINES;
    const first = Math.max(1, line - contextLines);
    const excerpt = lines.slice(first - 1, line + contextLines);
    const indent = Math.min(...excerpt.map(source => source.search(/\S/)).filter(column => column >= 0));
    const code = excerpt.map((sourceLine, index) => {
      const isDecisionLine = first + index === line;
      const element = html(
        'span',
        { class: isDecisionLine ? 'it' : undefined },
        `${sourceLine.slice(indent)}\n`,
      );
      element.style.setProperty('--indent', `${Math.max(0, sourceLine.search(/\S/) - indent)}ch`);
      return element;
    });
    const distanceOf = (element: HTMLElement) => Math.abs(first + code.indexOf(element) - line);
    this.#contextLines = code
      .filter(element => distanceOf(element) > 0)
      .sort((a, b) => distanceOf(b) - distanceOf(a));
    const href = `lab/web/chapters/${directory}.html`;
    const chapter = html('a', { href, target: '_blank' }, `chapter ${directory?.[0]}`);
    const name = html('span', { title: file }, `${file.split('/').at(-1)}:${line}`);
    elementById('rule-place').replaceChildren(name, ' · ', chapter);
    this.#pane.replaceChildren(html('p', {}, text), html('pre', { tabindex: 0 }, html('code', {}, ...code)));
    this.#fit();
  }

  /** Shows as many whole lines as the card has room for. */
  #fit(): void {
    for (const line of this.#contextLines) line.hidden = false;
    for (const line of this.#contextLines) {
      if (this.#card.scrollHeight <= this.#card.clientHeight) return;
      line.hidden = true;
    }
  }
}

/** The source location of the innermost stack frame under `stages/`; undefined if there is none. */
async function locationFromStack(rule: DecisionStack | undefined): Promise<SourceLocation | undefined> {
  for (const [, url = '', line, column] of (rule?.stack ?? '').matchAll(BUNDLE_FRAME)) {
    if (!sourceMaps.has(url))
      sourceMaps.set(
        url,
        fetchText(`${url}.map`).then(text => (text === undefined ? undefined : new SourceMap(text))),
      );
    const source = (await sourceMaps.get(url))?.sourceOf(Number(line), Number(column));
    if (!source?.file.startsWith('stages/')) continue;
    const lines = await linesOf(source.file);
    return lines && { ...source, lines };
  }
  return undefined;
}

/** The default source line of a decision, used because real nodes send no stack trace. */
async function defaultLocationOf(decision: Decision): Promise<SourceLocation | undefined> {
  const location = DEFAULT_RULE_LOCATIONS[decision];
  const [file] = location;
  const lines = (await linesOf(file)) ?? [];
  const line = findLine(lines, location);
  return line === undefined ? undefined : { file, line, lines };
}

/** The build copies the sources under `stages/` into the page. */
async function linesOf(file: string): Promise<string[] | undefined> {
  if (!sources.has(file)) sources.set(file, fetchText(`${file}.txt`));
  return (await sources.get(file))?.split('\n');
}

function fetchText(url: string): Promise<string | undefined> {
  return fetch(url)
    .then(response => (response.ok ? response.text() : undefined))
    .catch(() => undefined);
}
