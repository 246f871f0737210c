import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { type Cost, costOf, cpuMsOf } from '../../tools/bench/features/cost.ts';
import {
  formatFeatures,
  type MeasuredRow,
  missesBound,
  worstFirst,
} from '../../tools/bench/features/report.ts';
import { nameOf, type Row } from '../../tools/bench/features/row.ts';
import { ROWS } from '../../tools/bench/features/rows.ts';
import { measureRow } from '../../tools/bench/features/table.ts';
import { long } from '../shared/long.ts';
import { skip } from '../shared/skip.ts';

const LIST_ROW = ROWS.find(row => nameOf(row) === 'cli list --values: keys') as Row;

/** Half of the time is the nodes', and half the client's. */
function cost(cpuMs: number): Cost {
  const half = { cpuMs: cpuMs / 2, peakBytes: 1 };
  return { nodes: half, client: half, firstMs: cpuMs };
}

function measured(feature: string, grows: Row['grows'], ratio: number): MeasuredRow {
  return { row: { ...LIST_ROW, feature, grows }, usual: cost(2), large: cost(2 * ratio) };
}

describe('the table of features', () => {
  const rows = [
    measured('linear', 'input', 10),
    measured('at the bound', 'input', 15),
    measured('superlinear', 'input', 16),
    measured('constant', 'unrelated', 1.2),
    measured('scanning', 'unrelated', 2),
    { row: { ...LIST_ROW, feature: 'broken' }, error: 'no keys' },
  ];
  const featuresOf = (some: readonly MeasuredRow[]) => some.map(({ row }) => row.feature).join(', ');

  it('puts failures first, and then the rows that are highest relative to their bound', () => {
    expect(featuresOf(worstFirst(rows))).to.equal(
      'broken, scanning, superlinear, at the bound, constant, linear',
    );
  });

  it('marks a failure, a ratio above 15 for input, and one above 1.5 for unrelated data', () => {
    expect(featuresOf(rows.filter(missesBound))).to.equal('superlinear, scanning, broken');
    const table = formatFeatures(rows);
    expect(table.match(/ ! \|/g)).to.have.length(3);
    expect(table).to.include('cli broken: keys, no keys');
  });

  it('leaves out the warm-up, and averages short runs with their garbage collections', () => {
    const runs = costOf([90, 40, 1, 1, 1, 22, 1, 1, 1, 22, 1].map(cost));
    expect({ cpuMs: cpuMsOf(runs), firstMs: runs.firstMs }).to.deep.equal({ cpuMs: 6.25, firstMs: 90 });
  });

  it('has a different name for each row, since a trial finds its row by name', () => {
    const names = ROWS.map(nameOf);
    expect(names.filter((name, index) => names.indexOf(name) !== index)).to.deep.equal([]);
  });

  describe('with real processes', () => {
    let directory = '';
    const measure = (timeLimitMs: number) =>
      measureRow(
        { ...LIST_ROW, usualSize: 1 },
        { seed: 1, directory, budgetMs: 0, timeLimitMs, repeatsDoubtful: false },
      );

    beforeEach(function () {
      directory = mkdtempSync(join(tmpdir(), 'raftline-'));
      if (process.platform !== 'linux') skip(this, 'needs /proc');
    });
    afterEach(() => rmSync(directory, { recursive: true }));

    long.it('measures the node and the command of a row', async () => {
      const result = await measure(600_000);
      if ('error' in result) expect.fail(result.error);
      for (const [name, usage] of Object.entries({
        nodes: result.large.nodes,
        client: result.large.client,
      })) {
        expect(usage.cpuMs, `the CPU time of the ${name}`).to.be.above(0);
        expect(usage.peakBytes, `the memory of the ${name}`).to.be.above(0);
      }
    });

    it('reports a row that exceeds the time limit', async () => {
      expect(await measure(0)).to.include({ error: 'at size 1: not finished after 0 s' });
    });
  });
});
