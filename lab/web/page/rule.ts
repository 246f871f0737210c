import type { Happening, News, Rule } from '../../../sim/core/scene.ts';
import { USUAL_RULES } from '../usual-rules.ts';
import { html, part } from './dom.ts';

/** Lines of source that are shown before and after the line of the decision. A high page shows more. */
const AROUND = 2;
const AROUND_HIGH = 8;
const HIGH = 900;

/** The source map of a module, which includes the source. */
interface SourceMap {
  readonly sources: readonly string[];
  readonly sourcesContent: readonly string[];
  readonly mappings: string;
}

interface Place {
  readonly file: string;
  readonly line: number;
  readonly lines: readonly string[];
}

const maps = new Map<string, Promise<SourceMap | undefined>>();

/** Shows the line of code that made the last decision. */
export class RulePane {
  readonly #pane = part('rule');
  #shown: Happening | undefined;

  /** Shows the line that caused an event. If the core runs in this browser, the line comes from its stack. */
  async show(happening: Happening): Promise<void> {
    if (happening === this.#shown) return;
    this.#shown = happening;
    const { rule, news, text } = happening;
    const place = (await placeOf(rule)) ?? (await usualPlaceOf(news));
    if (this.#shown !== happening || place === undefined) return; // or there is a newer event by now
    const { file, line, lines } = place;
    const folder = /^stages\/([^/]+)\//.exec(file)?.[1];
    const around = innerHeight >= HIGH ? AROUND_HIGH : AROUND;
    const first = Math.max(1, line - around);
    const shown = lines.slice(first - 1, line + around);
    const indent = Math.min(
      ...shown.filter(each => each.trim() !== '').map(each => /^ */.exec(each)?.[0].length ?? 0),
    );
    const code = shown.map((each, at) => {
      const isIt = first + at === line;
      return html('span', { class: isIt ? 'it' : undefined }, `${each.slice(indent)}\n`);
    });
    const chapter = html(
      'a',
      { href: `lab/web/chapters/${folder}.html`, target: '_blank' },
      `chapter ${folder?.[0]}`,
    );
    const name = html('span', { title: file }, `${file.split('/').at(-1)}:${line}`);
    part('rule-place').replaceChildren(name, ' · ', chapter);
    this.#pane.replaceChildren(html('p', {}, text), html('pre', { tabindex: 0 }, html('code', {}, ...code)));
  }
}

/** The innermost line of a chapter in a stack; undefined if there is none. */
async function placeOf(rule: Rule | undefined): Promise<Place | undefined> {
  const frame = /(\S*\/stages\/[^/]+\/[\w-]+\.js):(\d+):(\d+)/.exec(rule?.stack ?? '');
  if (frame === null) return undefined;
  const [, place = '', line = '', column = ''] = frame;
  const url = place.replace(/^\(/, '');
  const map = await mapOf(url);
  if (map === undefined) return undefined;
  const found = originalLine(map.mappings, Number(line), Number(column));
  const lines = map.sourcesContent[0]?.split('\n') ?? [];
  const file = url.slice(url.indexOf('/stages/') + 1).replace(/\.js$/, '.ts');
  return { file, line: found, lines };
}

/** The usual line for an event. The nodes of a lab send no stack. */
async function usualPlaceOf(news: News): Promise<Place | undefined> {
  const [file, words] = USUAL_RULES[news] ?? [];
  if (file === undefined || words === undefined) return undefined;
  const map = await mapOf(new URL(file.replace(/\.ts$/, '.js'), document.baseURI).href);
  const lines = map?.sourcesContent[0]?.split('\n') ?? [];
  const line = lines.findIndex(each => each.includes(words)) + 1;
  return line === 0 ? undefined : { file, line, lines };
}

function mapOf(url: string): Promise<SourceMap | undefined> {
  let map = maps.get(url);
  if (map === undefined) {
    map = fetch(`${url}.map`).then(
      response => (response.ok ? (response.json() as Promise<SourceMap>) : undefined),
      () => undefined,
    );
    maps.set(url, map);
  }
  return map;
}

const DIGITS = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/';

/** Finds the source line for a position in the compiled code: the last mapping at or before that position. */
function originalLine(mappings: string, line: number, column: number): number {
  let source = 0;
  let best = 1;
  for (const [at, text] of mappings.split(';').entries()) {
    if (at >= line) break;
    let generated = 0;
    for (const segment of text.split(',')) {
      const [move = 0, , lines = 0] = numbersIn(segment);
      generated += move;
      source += lines;
      if (segment !== '' && (at < line - 1 || generated < column)) best = source + 1;
    }
  }
  return best;
}

/** The numbers of a segment, in base 64 with the lowest digits first and the sign in the lowest bit. */
function numbersIn(segment: string): number[] {
  const numbers: number[] = [];
  let value = 0;
  let shift = 0;
  for (const digit of segment) {
    const bits = DIGITS.indexOf(digit);
    value += (bits & 31) << shift;
    shift += 5;
    if (bits & 32) continue;
    numbers.push(value & 1 ? -(value >> 1) : value >> 1);
    value = 0;
    shift = 0;
  }
  return numbers;
}
