import { escapeInvisible } from '../../../src/wire/text.ts';
import type { EnvironmentValue, LayerValue, Target } from '../api.ts';
import { isCovered, useConsole } from './context.ts';
import { useAction, useQuery } from './hooks.ts';
import { prefixTargets, useLiveReload } from './live-keys.ts';
import { ErrorNotice, KeyName, Pending, secrecyOf } from './parts.tsx';
import { call } from './requests.ts';
import { linkTo } from './routes.ts';
import { MarkedExcerpt, summariseSearch } from './search-results.tsx';

interface EnvironmentTableProps {
  readonly target: Target;
  /** The layer over its bases, lowest first. */
  readonly chain: readonly string[];
  /** What to search for, or nothing. */
  readonly text: string;
}

/** The values that applications get at a prefix or a key, each with its layer, like `raftline show`. */
export function EnvironmentTable({ target: { path, isPrefix }, chain, text }: EnvironmentTableProps) {
  const { session, drafts, setDraft } = useConsole();
  const query = useQuery('environment', { path, isPrefix, text });
  useLiveReload(query, ...prefixTargets(chain));
  const action = useAction();
  if (query.data === undefined) return <Pending error={query.error} />;
  const { values, hasMore } = query.data;
  const override = (key: string) =>
    action.run(async () => {
      if (!drafts.has(key)) setDraft(key, { ...(await call('inheritedValue', { key })), mod: 0 });
      location.hash = linkTo({ path: key, isPrefix: false });
    });
  const canOverride = ({ layer, key }: EnvironmentValue) =>
    layer !== chain.at(-1) && isCovered(session.writable, key);
  return (
    <>
      <ErrorNotice error={query.error ?? action.error} />
      {values.length > 0 && (
        <table class="environment" aria-label="What applications get">
          <thead>
            <tr>
              <th scope="col">Name</th>
              <th scope="col">Value</th>
              <th scope="col">Layer</th>
            </tr>
          </thead>
          <tbody>
            {values.map(value => (
              <Row
                key={value.path + value.key}
                value={value}
                onOverride={canOverride(value) ? override : undefined}
              />
            ))}
          </tbody>
        </table>
      )}
      {text !== '' && (
        <p class={values.length === 0 ? 'placeholder' : 'muted'} role="status">
          {summariseSearch(values.length, query.data)}
        </p>
      )}
      {text === '' && values.length === 0 && (
        <p class={isPrefix ? 'placeholder' : 'muted'}>Applications get no value here.</p>
      )}
      {text === '' && hasMore && (
        <p class="muted">These are the first {values.length} values. Search to find the others.</p>
      )}
    </>
  );
}

function Row({
  value,
  onOverride,
}: {
  value: EnvironmentValue;
  onOverride: ((key: string) => void) | undefined;
}) {
  const { path, key, isLeased, match, overridden } = value;
  return (
    <tr>
      <td>
        <a href={linkTo({ path: key, isPrefix: false })}>
          <KeyName path={path || key} />
        </a>
      </td>
      <td>
        {isLeased && <span class="tag">Leased</span>}
        {match === undefined ? <Preview value={value} /> : <MarkedExcerpt excerpt={match} />}
        {overridden && (
          <p class="overridden">
            overrides <Preview value={overridden} /> of <Source value={overridden} />
          </p>
        )}
      </td>
      <td>
        <div class="source">
          <Source value={value} />
          {onOverride && (
            <button
              type="button"
              aria-label={`Override ${escapeInvisible(path)}`}
              onClick={() => onOverride(key)}
            >
              Override
            </button>
          )}
        </div>
      </td>
    </tr>
  );
}

function Preview({ value }: { value: LayerValue }) {
  if (value.preview === null) return <span class="tag">{secrecyOf(value)}</span>;
  return value.preview === '' ? (
    <span class="tag">Empty</span>
  ) : (
    <code>{escapeInvisible(value.preview)}</code>
  );
}

/** The layer of a value, as a link to the key that holds it. */
function Source({ value: { layer, storedKey } }: { value: LayerValue }) {
  return (
    <a href={linkTo({ path: storedKey ?? layer, isPrefix: storedKey === undefined })}>
      <KeyName path={layer} />
    </a>
  );
}
