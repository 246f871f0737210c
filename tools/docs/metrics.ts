/** The metrics reference, from the registry that serves `/metrics`. */
import { Metrics } from '../../server/api/http/metrics.ts';
import { systemClock } from '../../src/ports/system-clock.ts';
import { code, escapeText, table } from './markdown.ts';

export function metricsPage(): string[] {
  const metrics = new Metrics(systemClock, 'n1');
  const definitions = metrics.definitions.filter(({ name }) => name.startsWith('raftline_'));
  metrics.close();
  return [
    '# Metrics',
    'A node started with `--http ADDRESS` serves these Prometheus metrics at `/metrics`, together with the standard `process_*` and `nodejs_*` metrics. [Monitoring](../guides/monitoring.md) has alerts and a dashboard.',
    table(
      ['metric and labels', 'type', 'description'],
      definitions
        .toSorted((a, b) => (a.name < b.name ? -1 : 1))
        .map(({ name, type, labelNames, help }) => [
          code(labelNames.length === 0 ? name : `${name}{${labelNames.join(',')}}`),
          type,
          escapeText(help),
        ]),
    ),
  ];
}
