import { useEffect, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import { escapeInvisible } from '../../../src/wire/text.ts';
import type { Target } from '../api.ts';
import { type KeyTree, prefixesOf, type TreeRow } from '../key-tree.ts';
import { useConsole } from './context.ts';
import { useBrowserState } from './hooks.ts';
import { formatCount, KeyName } from './parts.tsx';
import { linkTo } from './routes.ts';

const ROW_HEIGHT_PX = matchMedia('(pointer: coarse)').matches ? 36 : 26;
const INDENT_PX = 14;
const OVERSCAN_ROWS = 10;

const isSameTarget = (a: Target, b: Target | undefined) => a.path === b?.path && a.isPrefix === b.isPrefix;

/** The search field and the key tree. Only the rows in view are in the DOM. */
export function Sidebar({ tree, selected }: { tree: KeyTree | undefined; selected: Target | undefined }) {
  const { session, drafts } = useConsole();
  const [query, setQuery] = useState('');
  /** The prefixes that were expanded or collapsed. Roots start expanded. */
  const [toggled, setToggled] = useState<ReadonlyMap<string, boolean>>(new Map());
  /** The row with the keyboard focus. It is not an index, since rows come and go. */
  const [cursor, setCursor] = useState<Target>();
  const [scrollTop, setScrollTop] = useState(0);
  const windowHeight = useBrowserState('resize', () => innerHeight);
  const search = useRef<HTMLInputElement>(null);
  const list = useRef<HTMLDivElement>(null);
  const roots = session.readable;
  const isSearching = query.trim() !== '';
  const isExpanded = (prefix: string) => toggled.get(prefix) ?? (prefix === '/' || roots.includes(prefix));
  const setExpanded = (prefixes: readonly string[], state: boolean) =>
    setToggled(last => new Map([...last, ...prefixes.map(prefix => [prefix, state] as const)]));
  const rows = useMemo(
    () => (isSearching ? tree?.search(query) : tree?.rows(roots, isExpanded)) ?? [],
    [tree, query, toggled, JSON.stringify(roots)],
  );
  const foundIndex = useMemo(() => rows.findIndex(row => isSameTarget(row, cursor)), [rows, cursor]);
  const cursorIndex = Math.max(0, foundIndex);

  useLayoutEffect(() => {
    if (selected === undefined) return;
    const ancestors = [...roots.filter(root => selected.path.startsWith(root)), ...prefixesOf(selected.path)];
    setExpanded(selected.isPrefix ? ancestors.filter(path => path !== selected.path) : ancestors, true);
    setCursor(selected);
  }, [selected?.path, selected?.isPrefix]);
  useLayoutEffect(() => {
    list.current?.scrollTo(0, 0);
    setScrollTop(0);
  }, [query, rows.length === 0]);
  // Scroll the cursor into view. On a narrow screen the list may be hidden, and then scrolls once it is shown again.
  useLayoutEffect(() => {
    const element = list.current;
    if (element === null || element.clientHeight === 0 || foundIndex === -1) return;
    const top = cursorIndex * ROW_HEIGHT_PX;
    element.scrollTop = Math.min(
      top,
      Math.max(element.scrollTop, top + ROW_HEIGHT_PX - element.clientHeight),
    );
    setScrollTop(element.scrollTop);
  }, [cursor, query, foundIndex === -1, selected === undefined]);
  useEffect(() => {
    const focusSearch = (event: KeyboardEvent) => {
      if (event.key !== '/' || (event.target as Element).closest('input, textarea, dialog, .editor')) return;
      event.preventDefault();
      search.current?.focus();
    };
    addEventListener('keydown', focusSearch);
    return () => removeEventListener('keydown', focusSearch);
  }, []);

  const open = (row: TreeRow) => {
    if (row.isPrefix) setExpanded([row.path], !(isSameTarget(row, selected) && isExpanded(row.path)));
    setCursor(row);
    location.hash = linkTo(row);
  };
  const onTreeKey = (event: KeyboardEvent) => {
    const row = rows[cursorIndex];
    if (row === undefined || event.altKey || event.metaKey) return;
    const moveTo = (index: number) => setCursor(rows[Math.max(0, Math.min(rows.length - 1, index))]);
    const pageRows = Math.floor((list.current?.clientHeight ?? 0) / ROW_HEIGHT_PX);
    const isOpen = row.isPrefix && isExpanded(row.path);
    const parentIndex = () =>
      rows.findLastIndex(({ level }, index) => index < cursorIndex && level < row.level);
    const actions: Record<string, () => unknown> = {
      ArrowDown: () => moveTo(cursorIndex + 1),
      ArrowUp: () => moveTo(cursorIndex - 1),
      PageDown: () => moveTo(cursorIndex + pageRows),
      PageUp: () => moveTo(cursorIndex - pageRows),
      Home: () => moveTo(0),
      End: () => moveTo(rows.length),
      ArrowRight: () => (isOpen ? moveTo(cursorIndex + 1) : row.isPrefix && setExpanded([row.path], true)),
      ArrowLeft: () => (isOpen ? setExpanded([row.path], false) : row.level > 1 && moveTo(parentIndex())),
      Enter: () => open(row),
    };
    if (!Object.hasOwn(actions, event.key)) return;
    event.preventDefault();
    actions[event.key]?.();
  };
  const onSearchKey = (event: KeyboardEvent) => {
    const [first] = rows;
    if (first === undefined || (event.key !== 'ArrowDown' && event.key !== 'Enter')) return;
    event.preventDefault();
    list.current?.focus();
    if (event.key === 'Enter') open(first);
    else setCursor(first);
  };

  const renderRow = (index: number) => {
    const row = rows[index] as TreeRow;
    const { path, isPrefix, level, count } = row;
    const onClick = ({ target }: MouseEvent) => {
      setCursor(row);
      if (isPrefix && (target as Element).matches('.twisty')) setExpanded([path], !isExpanded(path));
      else open(row);
    };
    return (
      // biome-ignore lint/a11y/useKeyWithClickEvents lint/a11y/useFocusableInteractive: the tree has the focus, and handles keys
      <div
        key={`${isPrefix} ${path}`}
        id={`row-${index}`}
        role="treeitem"
        class={index === cursorIndex ? 'row cursor' : 'row'}
        style={{
          top: `${index * ROW_HEIGHT_PX}px`,
          height: `${ROW_HEIGHT_PX}px`,
          paddingLeft: `${(level - 1) * INDENT_PX}px`,
        }}
        title={escapeInvisible(path)}
        aria-level={level}
        aria-selected={isSameTarget(row, selected)}
        aria-expanded={isPrefix ? isExpanded(path) : undefined}
        onClick={onClick}
      >
        <span class="twisty" />
        <span class={isSearching ? 'label keep-end' : 'label'}>
          <KeyName path={path.slice(row.nameStart) || path} />
        </span>
        {!isPrefix && drafts.has(path) && <span class="tag changed">unsaved</span>}
        {isPrefix && <span class="count">{count.toLocaleString('en')}</span>}
      </div>
    );
  };
  const start = Math.max(0, Math.floor(scrollTop / ROW_HEIGHT_PX) - OVERSCAN_ROWS);
  const length = Math.ceil(windowHeight / ROW_HEIGHT_PX) + 2 * OVERSCAN_ROWS;
  // aria-activedescendant refers to the cursor's row, so that one is always rendered.
  const indexes = [...new Set([cursorIndex, ...Array.from({ length }, (_, offset) => start + offset)])]
    .filter(index => index < rows.length)
    .sort((a, b) => a - b);
  const total = tree === undefined ? 'Loading…' : formatCount(tree.count(''), 'key');

  return (
    <nav class="sidebar" aria-label="Keys">
      <input
        ref={search}
        type="search"
        aria-label="Search keys"
        aria-keyshortcuts="/"
        placeholder="Search keys (press /)"
        spellcheck={false}
        autocapitalize="off"
        value={query}
        onInput={event => setQuery(event.currentTarget.value)}
        onKeyDown={onSearchKey}
      />
      {rows.length === 0 ? (
        <div class="tree">{tree?.count('') === 0 && <FirstSteps />}</div>
      ) : (
        <div
          ref={list}
          class="tree"
          role="tree"
          tabIndex={0}
          aria-label={isSearching ? 'Matching keys' : 'Key tree'}
          aria-activedescendant={`row-${cursorIndex}`}
          onKeyDown={onTreeKey}
          onScroll={event => setScrollTop(event.currentTarget.scrollTop)}
        >
          <div style={{ height: `${rows.length * ROW_HEIGHT_PX}px` }}>{indexes.map(renderRow)}</div>
        </div>
      )}
      <p class="total" aria-live={isSearching ? 'polite' : 'off'}>
        {isSearching && tree !== undefined ? `${rows.length.toLocaleString('en')} of ${total}` : total}
      </p>
    </nav>
  );
}

/** Shown in place of the tree, since a narrow screen shows nothing else at first. */
function FirstSteps() {
  const [writable] = useConsole().session.writable;
  return (
    <p class="placeholder">
      The store has no keys yet.{' '}
      {writable !== undefined && (
        <>
          <a href={linkTo({ path: writable || '/', isPrefix: true }, 'new')}>Create the first key</a>, or load
          a file with <code>raftline import FILE</code>.
        </>
      )}
    </p>
  );
}
