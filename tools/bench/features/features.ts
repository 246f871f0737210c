import { writeFileSync } from 'node:fs';
import { formatFeatures, type MeasuredRow, missesBound, worstFirst } from './report.ts';
import { GROWTH_FACTOR, nameOf } from './row.ts';
import { ROWS } from './rows.ts';
import { measureRow } from './table.ts';

export interface FeaturesOptions {
  readonly only: readonly string[] | undefined;
  readonly seed: number;
  readonly isQuick: boolean;
  readonly directory: string;
  readonly json: string | undefined;
  readonly markdown: string | undefined;
}

const BUDGET_MS = { full: 600, quick: 200 };
const TIME_LIMIT_MS = 120_000;

/** Prints the table `features`. The exit status is 1 if a row fails or misses its bound. */
export async function features({
  only,
  seed,
  isQuick,
  directory,
  json,
  markdown,
}: FeaturesOptions): Promise<void> {
  if (process.platform !== 'linux') throw new Error('the table features needs Linux, to read /proc');
  const rows = ROWS.filter(row => only?.some(word => nameOf(row).includes(word)) ?? true);
  if (rows.length === 0) throw new Error(`no row of the table features matches --only ${only}`);
  const about = `CPU time and peak memory at the usual size → at ${GROWTH_FACTOR} times that size, with --seed ${seed}`;
  console.log(about);
  const budgetMs = BUDGET_MS[isQuick ? 'quick' : 'full'];
  const plan = { seed, directory, budgetMs, timeLimitMs: TIME_LIMIT_MS, repeatsDoubtful: !isQuick };
  const measured: MeasuredRow[] = [];
  for (const row of rows) {
    console.error(`${measured.length + 1}/${rows.length} ${nameOf(row)}`);
    measured.push(await measureRow(row, plan));
  }
  const table = formatFeatures(measured);
  console.log(`\n${table}`);
  if (json !== undefined)
    writeFileSync(json, `${JSON.stringify({ seed, rows: worstFirst(measured) }, null, 2)}\n`);
  if (markdown !== undefined) writeFileSync(markdown, `${about}\n\n${table}\n`);
  if (measured.some(missesBound)) process.exitCode = 1;
}
