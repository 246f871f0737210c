import { escapeInvisible } from '../../../src/wire/text.ts';
import type { PolicyView } from '../api.ts';
import type { KeyTree } from '../key-tree.ts';
import { useConsole } from './context.ts';
import { useQuery } from './hooks.ts';
import { useLiveReload } from './live-keys.ts';
import { ErrorNotice, formatCount, KeyName, Pending } from './parts.tsx';
import { linkTo } from './routes.ts';

/** The keys and prefixes directly below a prefix. */
export function PrefixView({ prefix, tree }: { prefix: string; tree: KeyTree | undefined }) {
  const query = useQuery('children', { prefix });
  useLiveReload(query, { path: prefix, isPrefix: true });
  if (query.data === undefined) return <Pending error={query.error} />;
  const { children, hasMore } = query.data;
  if (children.length === 0) return <p class="placeholder">There are no keys here.</p>;
  const nameStart = prefix.lastIndexOf('/') + 1;
  return (
    <>
      <ErrorNotice error={query.error} />
      <table class="children">
        <thead>
          <tr>
            <th scope="col">Name</th>
            <th scope="col">Value</th>
          </tr>
        </thead>
        <tbody>
          {children.map(child => (
            <tr key={child.path}>
              <td>
                <a href={linkTo(child)}>
                  <KeyName path={child.path.slice(nameStart) || child.path} />
                </a>
              </td>
              <td>
                {child.isLeased && <span class="tag">Leased</span>}
                {child.preview !== null && <code>{escapeInvisible(child.preview)}</code>}
                {child.preview === null && !child.isPrefix && <span class="tag">Sensitive</span>}
                {child.isPrefix && tree && (
                  <span class="muted">{formatCount(tree.count(child.path), 'key')}</span>
                )}
              </td>
            </tr>
          ))}
        </tbody>
      </table>
      {hasMore && <p class="muted">These are the first {children.length} names. The tree has all of them.</p>}
    </>
  );
}

/** The policies that apply to a key or prefix. */
export function Policies({ path }: { path: string }) {
  const policies = useConsole().session.policies.filter(({ prefix }) => path.startsWith(prefix));
  return (
    <>
      {policies.map(policy => (
        <details key={policy.prefix} class="policy">
          <summary>
            Policy of <KeyName path={policy.prefix} />: {summarise(policy)}
          </summary>
          {policy.sensitive.length > 0 && (
            <p>
              Sensitive: <KeyName path={policy.sensitive.join(', ')} />
            </p>
          )}
          {policy.schema !== undefined && <pre>{JSON.stringify(JSON.parse(policy.schema), null, 2)}</pre>}
        </details>
      ))}
    </>
  );
}

function summarise({ keepVersions, schema, sensitive }: PolicyView): string {
  const rules = [
    keepVersions !== undefined && `keeps ${formatCount(keepVersions, 'version')}`,
    schema !== undefined && 'validates values',
    sensitive.length > 0 && 'masks sensitive values',
  ];
  return rules.filter(Boolean).join(', ') || 'no rules';
}
