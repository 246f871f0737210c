import { baseKeyOf } from '../../../config/document/base.ts';
import type { Target } from '../api.ts';
import { type KeyTree, prefixesOf } from '../key-tree.ts';
import { CompareView } from './compare-view.tsx';
import { isCovered, useConsole } from './context.ts';
import { DocumentTab } from './document-tab.tsx';
import { HistoryView } from './history-view.tsx';
import { useQuery } from './hooks.ts';
import { KeyView } from './key-view.tsx';
import { useLiveReload } from './live-keys.ts';
import { KeyName } from './parts.tsx';
import { PolicyList, PolicyTab } from './policy-tab.tsx';
import { PrefixView } from './prefix-view.tsx';
import { type Baseline, linkTo, type Tab } from './routes.ts';

const KEY_TABS = new Map<Tab, string>([
  ['value', 'Value'],
  ['history', 'History'],
]);
const PREFIX_TABS = new Map<Tab, string>([
  ['value', 'Keys'],
  ['document', 'Document'],
  ['history', 'History'],
  ['compare', 'Compare'],
  ['policy', 'Policy'],
]);

interface TargetViewProps {
  readonly target: Target;
  readonly tab: Tab;
  readonly baseline: Baseline | undefined;
  readonly tree: KeyTree | undefined;
}

/** A key or prefix: its path and its tabs. */
export function TargetView(props: TargetViewProps) {
  const { target, tab } = props;
  const { path, isPrefix } = target;
  return (
    <>
      <h1>{path === '' ? 'All keys' : <Breadcrumbs path={path} />}</h1>
      {isPrefix && <Base layer={path} />}
      <nav class="tabs" aria-label="Views">
        {[...(isPrefix ? PREFIX_TABS : KEY_TABS)].map(([name, label]) => (
          <a key={name} href={linkTo(target, name)} aria-current={name === tab ? 'page' : undefined}>
            {label}
          </a>
        ))}
      </nav>
      <TabContent {...props} />
    </>
  );
}

function TabContent({ target, tab, baseline, tree }: TargetViewProps) {
  const { policies } = useConsole().session;
  const { path, isPrefix } = target;
  if (tab === 'document') return <DocumentTab prefix={path} />;
  if (tab === 'history') return <HistoryView target={target} />;
  if (tab === 'compare')
    return <CompareView key={JSON.stringify(baseline)} prefix={path} baseline={baseline} tree={tree} />;
  if (tab === 'policy') return <PolicyTab prefix={path} />;
  return (
    <>
      {isPrefix ? <PrefixView prefix={path} tree={tree} /> : <KeyView path={path} />}
      <PolicyList policies={policies.filter(({ prefix }) => path.startsWith(prefix))} />
    </>
  );
}

/** Names the base of a layer, and links to it if the user may read it. */
function Base({ layer }: { layer: string }) {
  const { readable } = useConsole().session;
  const query = useQuery('base', { prefix: layer });
  useLiveReload(query, { path: baseKeyOf(layer), isPrefix: false });
  const base = query.data?.base;
  if (base === undefined) return null;
  const name = <KeyName path={base} />;
  return (
    <p class="base">
      Inherits from{' '}
      {isCovered(readable, base) ? <a href={linkTo({ path: base, isPrefix: true })}>{name}</a> : name}. This
      page shows only the layer's own keys.
    </p>
  );
}

/** A path whose readable prefixes are links. */
function Breadcrumbs({ path }: { path: string }) {
  const { readable } = useConsole().session;
  const parents = prefixesOf(path).filter(prefix => prefix !== path && isCovered(readable, prefix));
  return (
    <>
      {parents.map((prefix, index) => (
        <a key={prefix} href={linkTo({ path: prefix, isPrefix: true })}>
          <KeyName path={prefix.slice(parents[index - 1]?.length)} />
        </a>
      ))}
      <KeyName path={path.slice(parents.at(-1)?.length)} />
    </>
  );
}
