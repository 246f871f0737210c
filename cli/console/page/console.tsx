// The entry point of the console's page. Keys and values are only ever rendered as text.
import { render } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { escapeInvisible } from '../../../src/wire/text.ts';
import type { Health } from '../../health/health.ts';
import type { Session, Target } from '../api.ts';
import type { KeyTree } from '../key-tree.ts';
import { ClusterView } from './cluster-view.tsx';
import { ConsoleContext, type Draft, isCovered } from './context.ts';
import { keepFocusIn } from './focus.ts';
import { type Query, useBrowserState, useInterval, useQuery, useUnloadWarning } from './hooks.ts';
import { invalidate, useLiveKeys } from './live-keys.ts';
import { NewKeyView } from './new-key-view.tsx';
import { Notice } from './parts.tsx';
import { linkTo, parseRoute, type Route } from './routes.ts';
import { Sidebar } from './sidebar.tsx';
import { TargetView } from './target-view.tsx';

const POLL_INTERVAL_MS = 5_000;
const CLUSTER_VIEW_POLL_INTERVAL_MS = 2_000;
const ANNOUNCEMENT_MS = 5_000;
const NO_SESSION: Session = {
  cluster: null,
  isClusterNamed: false,
  user: null,
  readable: [],
  writable: [],
  canSetPolicies: false,
  policies: [],
};

function App() {
  const route = parseRoute(useBrowserState('hashchange', () => location.hash));
  const isVisible = useBrowserState('visibilitychange', () => !document.hidden);
  const sessionQuery = useQuery('session', {});
  const health = useQuery('health', {});
  const intervalMs = route.view === 'cluster' ? CLUSTER_VIEW_POLL_INTERVAL_MS : POLL_INTERVAL_MS;
  useInterval(health.reload, isVisible ? intervalMs : undefined);
  useInterval(sessionQuery.reload, isVisible ? POLL_INTERVAL_MS : undefined);
  const session = sessionQuery.data ?? NO_SESSION;
  const keys = useLiveKeys(sessionQuery.data?.readable, isVisible);
  const [drafts, setDrafts] = useState<ReadonlyMap<string, Draft>>(new Map());
  const [announcement, announce] = useState('');
  const selected = 'target' in route ? route.target : undefined;

  useUnloadWarning(drafts.size > 0);
  // A new policy may mask a value that is on the screen.
  useEffect(() => invalidate(), [JSON.stringify(session.policies)]);
  useEffect(() => {
    const timer = setTimeout(() => announce(''), ANNOUNCEMENT_MS);
    return () => clearTimeout(timer);
  }, [announcement]);
  useEffect(() => {
    document.title = escapeInvisible(
      [selected?.path, session.cluster, 'raftline console'].filter(Boolean).join(' – '),
    );
  }, [selected?.path, session.cluster]);

  const setDraft = (key: string, draft: Draft | undefined) =>
    setDrafts(last => {
      const next = new Map(last);
      if (draft === undefined) next.delete(key);
      else next.set(key, draft);
      return next;
    });
  const clearSubmittedDraft = (key: string, submitted: Draft | undefined) =>
    setDrafts(last => new Map([...last].filter(([path, draft]) => path !== key || draft !== submitted)));
  const isUnavailable = health.data?.state === 'unavailable';
  const problem =
    health.error?.message ??
    (isUnavailable ? health.data?.findings.join(' ') : (keys.error ?? sessionQuery.error?.message));
  return (
    <ConsoleContext.Provider
      value={{ session, reloadSession: sessionQuery.reload, drafts, setDraft, clearSubmittedDraft, announce }}
    >
      <Header session={session} health={health} route={route} selected={selected} />
      <div class={`layout ${route.view}`}>
        <Sidebar tree={keys.tree} selected={selected} />
        <main>
          {problem !== undefined && route.view !== 'cluster' && (
            <Notice tone="error">
              <strong>This page may be out of date.</strong> {problem}
            </Notice>
          )}
          <div class="toast" role="status">
            {announcement}
          </div>
          <View route={route} session={sessionQuery.data} health={health} tree={keys.tree} />
        </main>
      </div>
    </ConsoleContext.Provider>
  );
}

interface ViewProps {
  readonly route: Route;
  readonly session: Session | undefined;
  readonly health: Query<Health>;
  readonly tree: KeyTree | undefined;
}

function View({ route, session, health, tree }: ViewProps) {
  if (route.view === 'cluster') return <ClusterView health={health} />;
  if (session === undefined) return <h1>Connecting…</h1>;
  if (route.view === 'new') return <NewKeyView key={route.prefix} prefix={route.prefix} />;
  const [root] = session.readable;
  if (root === undefined) return <h1>Your user may not read any keys</h1>;
  const home = { path: root === '' && tree?.count('/') === tree?.count('') ? '/' : root, isPrefix: true };
  const { view, target, baseline } =
    'target' in route ? route : ({ view: 'value', target: home, baseline: undefined } as const);
  return <TargetView key={linkTo(target)} target={target} tab={view} baseline={baseline} tree={tree} />;
}

interface HeaderProps {
  readonly session: Session;
  readonly health: Query<Health>;
  readonly route: Route;
  readonly selected: Target | undefined;
}

function Header({ session, health, route, selected }: HeaderProps) {
  const { cluster, isClusterNamed, user, writable } = session;
  const state = health.error === undefined ? (health.data?.state ?? 'unknown') : 'unreachable';
  const { path = '', isPrefix = true } = selected ?? {};
  const parent = isPrefix ? path : path.slice(0, path.lastIndexOf('/') + 1);
  const prefix = (isCovered(writable, parent) ? parent : writable[0]) || '/';
  return (
    <header>
      <strong class="brand">
        <svg viewBox="0 0 24 24" aria-hidden="true">
          <circle cx="12" cy="5" r="3.2" />
          <circle cx="5" cy="17.5" r="3.2" />
          <circle cx="19" cy="17.5" r="3.2" />
          <path d="M10.4 7.8 6.6 14.7M13.6 7.8l3.8 6.9M8.4 17.5h7.2" />
        </svg>
        <span>raftline</span>
      </strong>
      {cluster !== null && (
        <span class="cluster-name" title={`Cluster ${escapeInvisible(cluster)}`}>
          {isClusterNamed ? 'Cluster ' : 'Cluster ID '}
          {isClusterNamed ? <strong>{escapeInvisible(cluster)}</strong> : escapeInvisible(cluster)}
        </span>
      )}
      <nav aria-label="Sections">
        <a href="#keys" aria-current={route.view === 'cluster' ? undefined : 'true'}>
          Keys
        </a>
        <a href="#cluster" aria-current={route.view === 'cluster' ? 'true' : undefined}>
          Cluster <span class={`health ${state}`}>{state}</span>
        </a>
      </nav>
      <span class="user grow">{user}</span>
      {writable.length > 0 && (
        <a class="button" href={linkTo({ path: prefix, isPrefix: true }, 'new')}>
          New key
        </a>
      )}
    </header>
  );
}

const app = document.body.appendChild(Object.assign(document.createElement('div'), { id: 'app' }));
render(<App />, app);
keepFocusIn(app);
