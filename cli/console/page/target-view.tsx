import { baseKeyOf } from '../../../config/document/base.ts';
import type { Selection } from '../api.ts';
import { type KeyTree, prefixesOf } from '../key-tree.ts';
import { type Tab, tabsOf } from '../tabs.ts';
import { CompareView } from './compare-view.tsx';
import { isCovered, useConsole } from './context.ts';
import { DocumentTab } from './document-tab.tsx';
import { EnvironmentTable } from './environment-table.tsx';
import { HistoryView } from './history-view.tsx';
import { useQuery } from './hooks.ts';
import { KeyView } from './key-view.tsx';
import { useLiveReload } from './live-keys.ts';
import { KeyName, Pending } from './parts.tsx';
import { PolicyList, PolicyTab } from './policy-tab.tsx';
import { PrefixView } from './prefix-view.tsx';
import { type Baseline, linkTo } from './routes.ts';

interface TargetViewProps {
  readonly target: Selection;
  readonly tab: Tab;
  readonly baseline: Baseline | undefined;
  readonly tree: KeyTree | undefined;
}

/** A key or prefix: its path and its tabs. */
export function TargetView(props: TargetViewProps) {
  const { target, tab } = props;
  const { path, isPrefix } = target;
  const query = useQuery('chain', { path });
  const chain = query.data?.chain;
  const layers = [...prefixesOf(path), ...(chain ?? [])];
  useLiveReload(query, ...layers.map(layer => ({ path: baseKeyOf(layer), isPrefix: false })));
  return (
    <>
      <h1>{path === '' ? 'All keys' : <Breadcrumbs path={path} />}</h1>
      {chain !== undefined && <Bases {...props} chain={chain} />}
      <nav class="tabs" aria-label="Views">
        {tabsOf(isPrefix).map(([name, label]) => (
          <a key={name} href={linkTo(target, name)} aria-current={name === tab ? 'page' : undefined}>
            {label}
          </a>
        ))}
      </nav>
      {chain === undefined ? <Pending error={query.error} /> : <TabContent {...props} chain={chain} />}
    </>
  );
}

interface LayerProps extends TargetViewProps {
  /** The layer around the target over its bases, lowest first. Empty if there is no base. */
  readonly chain: readonly string[];
}

function TabContent({ target, tab, baseline, tree, chain }: LayerProps) {
  const { policies } = useConsole().session;
  const { path, isPrefix, isAlone } = target;
  const shownChain = isAlone ? [] : chain;
  if (tab === 'document') return <DocumentTab prefix={path} hasBase={chain.length > 0} />;
  if (tab === 'history') return <HistoryView target={target} chain={shownChain} />;
  if (tab === 'compare')
    return <CompareView key={JSON.stringify(baseline)} target={target} baseline={baseline} tree={tree} />;
  if (tab === 'policy') return <PolicyTab prefix={path} />;
  return (
    <>
      {isPrefix ? (
        <PrefixView target={target} chain={shownChain} tree={tree} />
      ) : (
        <>
          {shownChain.length > 0 && <EnvironmentTable target={target} chain={shownChain} text="" />}
          <KeyView path={path} hasBase={chain.length > 0} />
        </>
      )}
      <PolicyList policies={policies.filter(({ prefix }) => path.startsWith(prefix))} />
    </>
  );
}

/** Names the bases of the layer around a target, nearest first, and leads to the layer alone and back. */
function Bases({ target, tab, chain }: LayerProps) {
  const [layer, ...bases] = chain.toReversed();
  if (layer === undefined) return null;
  const { path, isAlone = false } = target;
  return (
    <p class="base">
      {path === layer ? 'This layer' : <PrefixLink prefix={layer} />} inherits from{' '}
      {bases.map((base, index) => (
        <span key={base}>
          {index > 0 && ', and that from '}
          <PrefixLink prefix={base} />
        </span>
      ))}
      . {isAlone && <strong>This page leaves out what it inherits. </strong>}
      <a href={linkTo({ ...target, isAlone: !isAlone }, tab)}>
        {isAlone ? 'Show what applications get' : 'Show the layer alone'}
      </a>
    </p>
  );
}

/** A link, if the user may read the prefix. */
function PrefixLink({ prefix }: { prefix: string }) {
  const name = <KeyName path={prefix} />;
  const isReadable = isCovered(useConsole().session.readable, prefix);
  return isReadable ? <a href={linkTo({ path: prefix, isPrefix: true })}>{name}</a> : name;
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
