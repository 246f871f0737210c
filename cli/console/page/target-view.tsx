import type { Target } from '../api.ts';
import { type KeyTree, prefixesOf } from '../key-tree.ts';
import { isCovered, useConsole } from './context.ts';
import { HistoryView } from './history-view.tsx';
import { KeyView } from './key-view.tsx';
import { KeyName } from './parts.tsx';
import { Policies, PrefixView } from './prefix-view.tsx';
import { linkTo } from './routes.ts';

interface TargetViewProps {
  readonly target: Target;
  readonly showsHistory: boolean;
  readonly tree: KeyTree | undefined;
}

/** A key or prefix: its path, its tabs and its policy. */
export function TargetView({ target, showsHistory, tree }: TargetViewProps) {
  const { path, isPrefix } = target;
  return (
    <>
      <h1>{path === '' ? 'All keys' : <Breadcrumbs path={path} />}</h1>
      <nav class="tabs" aria-label="Views">
        <a href={linkTo(target)} aria-current={showsHistory ? undefined : 'page'}>
          {isPrefix ? 'Keys' : 'Value'}
        </a>
        <a href={linkTo(target, 'history')} aria-current={showsHistory ? 'page' : undefined}>
          History
        </a>
      </nav>
      {showsHistory && <HistoryView target={target} />}
      {!showsHistory && (isPrefix ? <PrefixView prefix={path} tree={tree} /> : <KeyView path={path} />)}
      {!showsHistory && <Policies path={path} />}
    </>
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
