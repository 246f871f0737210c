import type { DecisionStack, EventKind, SceneEvent } from '../sandbox/scene.ts';
import { DEFAULT_RULE_LOCATIONS } from '../usual-rules.ts';
import { elementById, html } from './dom.ts';

/** The source lines shown before and after the line of the decision. A tall window shows more. */
const CONTEXT_LINES = 2;
const TALL_CONTEXT_LINES = 8;
const MIN_TALL_WINDOW_PX = 900;

/** The source map of a module, which includes the source. */
interface SourceMap {
  readonly sources: readonly string[];
  readonly sourcesContent: readonly string[];
  readonly mappings: string;
}

interface SourceLocation {
  readonly file: string;
  readonly line: number;
  readonly lines: readonly string[];
}

const sourceMaps = new Map<string, Promise<SourceMap | undefined>>();

/** Shows the line of code that made the last decision. */
export class RulePane {
  readonly #pane = elementById('rule');
  #shownEvent: SceneEvent | undefined;

  /** Shows the source line behind an event. For simulated nodes, the line comes from the event's stack trace. */
  async show(event: SceneEvent): Promise<void> {
    if (event === this.#shownEvent) return;
    this.#shownEvent = event;
    const { rule, kind, text } = event;
    const location = (await locationFromStack(rule)) ?? (await defaultLocationOf(kind));
    if (this.#shownEvent !== event || location === undefined) return; // a newer event may have been selected meanwhile
    const { file, line, lines } = location;
    const directory = /^stages\/([^/]+)\//.exec(file)?.[1];
    const contextLines = innerHeight >= MIN_TALL_WINDOW_PX ? TALL_CONTEXT_LINES : CONTEXT_LINES;
    const first = Math.max(1, line - contextLines);
    const excerpt = lines.slice(first - 1, line + contextLines);
    const indent = Math.min(...excerpt.map(source => source.search(/\S/)).filter(column => column >= 0));
    const code = excerpt.map((sourceLine, index) => {
      const isDecisionLine = first + index === line;
      return html('span', { class: isDecisionLine ? 'it' : undefined }, `${sourceLine.slice(indent)}\n`);
    });
    const href = `lab/web/chapters/${directory}.html`;
    const chapter = html('a', { href, target: '_blank' }, `chapter ${directory?.[0]}`);
    const name = html('span', { title: file }, `${file.split('/').at(-1)}:${line}`);
    elementById('rule-place').replaceChildren(name, ' · ', chapter);
    this.#pane.replaceChildren(html('p', {}, text), html('pre', { tabindex: 0 }, html('code', {}, ...code)));
  }
}

/** The source location of the innermost stack frame under `stages/`; undefined if there is none. */
async function locationFromStack(rule: DecisionStack | undefined): Promise<SourceLocation | undefined> {
  const frame = /(\S*\/stages\/[^/]+\/[\w-]+\.js):(\d+):(\d+)/.exec(rule?.stack ?? '');
  if (frame === null) return undefined;
  const [, location = '', line = '', column = ''] = frame;
  const url = location.replace(/^\(/, '');
  const map = await fetchSourceMap(url);
  if (map === undefined) return undefined;
  const lineNumber = originalLine(map.mappings, Number(line), Number(column));
  const lines = map.sourcesContent[0]?.split('\n') ?? [];
  const file = url.slice(url.indexOf('/stages/') + 1).replace(/\.js$/, '.ts');
  return { file, line: lineNumber, lines };
}

/** The default source line for a kind of event, used because real nodes send no stack trace. */
async function defaultLocationOf(kind: EventKind): Promise<SourceLocation | undefined> {
  const [file, snippet] = DEFAULT_RULE_LOCATIONS[kind] ?? [];
  if (file === undefined || snippet === undefined) return undefined;
  const map = await fetchSourceMap(new URL(file.replace(/\.ts$/, '.js'), document.baseURI).href);
  const lines = map?.sourcesContent[0]?.split('\n') ?? [];
  const line = lines.findIndex(sourceLine => sourceLine.includes(snippet)) + 1;
  return line === 0 ? undefined : { file, line, lines };
}

function fetchSourceMap(url: string): Promise<SourceMap | undefined> {
  let map = sourceMaps.get(url);
  if (map === undefined) {
    map = fetch(`${url}.map`).then(
      response => (response.ok ? (response.json() as Promise<SourceMap>) : undefined),
      () => undefined,
    );
    sourceMaps.set(url, map);
  }
  return map;
}

const BASE64_DIGITS = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/';

/** Finds the source line for a position in the compiled code: the last mapping at or before that position. */
function originalLine(mappings: string, line: number, column: number): number {
  let sourceLineIndex = 0;
  let matchedLine = 1;
  for (const [index, text] of mappings.split(';').entries()) {
    if (index >= line) break;
    let generatedColumn = 0;
    for (const segment of text.split(',')) {
      const [columnDelta = 0, , lineDelta = 0] = decodeVlq(segment);
      generatedColumn += columnDelta;
      sourceLineIndex += lineDelta;
      if (segment !== '' && (index < line - 1 || generatedColumn < column)) matchedLine = sourceLineIndex + 1;
    }
  }
  return matchedLine;
}

/** Decodes a Base64 VLQ segment of a source map: least significant digit first, with the sign in the lowest bit. */
function decodeVlq(segment: string): number[] {
  const numbers: number[] = [];
  let value = 0;
  let shift = 0;
  for (const digit of segment) {
    const bits = BASE64_DIGITS.indexOf(digit);
    value += (bits & 31) << shift;
    shift += 5;
    if (bits & 32) continue;
    numbers.push(value & 1 ? -(value >> 1) : value >> 1);
    value = 0;
    shift = 0;
  }
  return numbers;
}
