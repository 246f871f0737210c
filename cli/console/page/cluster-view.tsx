import type { Health } from '../../health/health.ts';
import type { Query } from './hooks.ts';
import { Pending } from './parts.tsx';

export function ClusterView({ health: { data, error } }: { health: Query<Health> }) {
  return (
    <>
      <h1>Cluster</h1>
      {data === undefined || error !== undefined ? <Pending error={error} /> : <Report health={data} />}
    </>
  );
}

function Report({ health: { state, heading, columns, rows, findings } }: { health: Health }) {
  return (
    <>
      <div class={`notice ${{ healthy: 'good', degraded: 'warning', unavailable: 'error' }[state]}`}>
        {findings.map(finding => (
          <p key={finding}>{finding}</p>
        ))}
      </div>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: on a narrow screen, the table must scroll with the keyboard */}
      <section class="scroller" aria-label="Members" tabIndex={0}>
        <table class="members">
          <thead>
            <tr>
              {columns.map(column => (
                <th key={column} scope="col">
                  {column.charAt(0) + column.slice(1).toLowerCase()}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {rows.map(({ cells, isReachable }) => (
              <tr key={cells[0]} class={isReachable ? undefined : 'unreachable'}>
                {cells.map((cell, index) => (
                  <td key={columns[index]}>{cell}</td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      </section>
      <p class="muted">{heading}</p>
    </>
  );
}
