import { useEffect, useState } from 'preact/hooks';
import { escapeInvisible } from '../../../src/wire/text.ts';
import type { Selection } from '../api.ts';
import type { KeyTree } from '../key-tree.ts';
import { EnvironmentTable } from './environment-table.tsx';
import { useQuery, useSettled } from './hooks.ts';
import { useLiveReload } from './live-keys.ts';
import { ErrorNotice, formatCount, KeyName, KeyTable, Pending, secrecyOf } from './parts.tsx';
import { linkTo } from './routes.ts';
import { SearchResults } from './search-results.tsx';

interface PrefixViewProps {
  readonly target: Selection;
  /** The layers to merge, lowest first. Empty to show the stored keys. */
  readonly chain: readonly string[];
  readonly tree: KeyTree | undefined;
}

/** Lets the back button return to the results. The text may be a secret, so it stays out of the URL. */
let lastSearch = { prefix: '', text: '' };

export function PrefixView({ target, chain, tree }: PrefixViewProps) {
  const prefix = target.path;
  const [text, setText] = useState(lastSearch.prefix === prefix ? lastSearch.text : '');
  const settledText = useSettled(text);
  useEffect(() => {
    lastSearch = { prefix, text };
  }, [prefix, text]);
  return (
    <>
      <input
        type="search"
        aria-label="Search values"
        placeholder={
          chain.length > 0
            ? 'Search the names and values that applications get'
            : 'Search the values below this prefix'
        }
        spellcheck={false}
        autocapitalize="off"
        autocomplete="off"
        value={text}
        onInput={event => setText(event.currentTarget.value)}
      />
      {chain.length > 0 ? (
        <EnvironmentTable target={target} chain={chain} text={settledText} />
      ) : settledText === '' ? (
        <Children target={target} tree={tree} />
      ) : (
        <SearchResults prefix={prefix} text={settledText} />
      )}
    </>
  );
}

/** The keys and prefixes directly below a prefix. */
function Children({ target: { path: prefix, isAlone = false }, tree }: Omit<PrefixViewProps, 'chain'>) {
  const query = useQuery('children', { prefix });
  useLiveReload(query, { path: prefix, isPrefix: true });
  if (query.data === undefined) return <Pending error={query.error} />;
  const { children, hasMore } = query.data;
  if (children.length === 0) return <p class="placeholder">There are no keys here.</p>;
  const nameStart = prefix.lastIndexOf('/') + 1;
  return (
    <>
      <ErrorNotice error={query.error} />
      <KeyTable>
        {children.map(child => (
          <tr key={child.path}>
            <td>
              <a href={linkTo({ ...child, isAlone })}>
                <KeyName path={child.path.slice(nameStart) || child.path} />
              </a>
            </td>
            <td>
              {child.isLeased && <span class="tag">Leased</span>}
              {child.preview !== null && <code>{escapeInvisible(child.preview)}</code>}
              {child.preview === null && !child.isPrefix && <span class="tag">{secrecyOf(child)}</span>}
              {child.isPrefix && tree && (
                <span class="muted">{formatCount(tree.count(child.path), 'key')}</span>
              )}
            </td>
          </tr>
        ))}
      </KeyTable>
      {hasMore && <p class="muted">These are the first {children.length} names. The tree has all of them.</p>}
    </>
  );
}
