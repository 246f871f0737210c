import { useState } from 'preact/hooks';
import type { ConsoleApi } from '../api.ts';
import { useQuery } from './hooks.ts';
import { useKeptState } from './kept-state.ts';
import { PrefixName } from './parts.tsx';
import { PlanDialog } from './plan-dialog.tsx';

interface PromotionProps {
  readonly source: string;
  readonly target: string;
  readonly hasDifferences: boolean;
}

/** A form with the options of `raftline promote`. Submitting it opens a dialog with the resulting plan. */
export function Promotion({ source, target, hasDifferences }: PromotionProps) {
  const sides = JSON.stringify([source, target]);
  const [exclude, setExclude] = useKeptState(`exclude ${sides}`, '');
  const [prune, setPrune] = useKeptState(`prune ${sides}`, false);
  const [isReviewing, setReviewing] = useState(false);
  const submit = (event: Event) => {
    event.preventDefault();
    setReviewing(true);
  };
  return (
    <>
      {hasDifferences && (
        <form class="promotion" aria-label="Promotion" onSubmit={submit}>
          <label class="grow">
            Exclude
            <input
              class="key-name"
              placeholder="such as db/*, host"
              spellcheck={false}
              autocapitalize="off"
              value={exclude}
              onInput={event => setExclude(event.currentTarget.value)}
            />
          </label>
          <label>
            <input type="checkbox" checked={prune} onChange={() => setPrune(!prune)} />
            <span>
              Remove keys that are only in <PrefixName prefix={target} />
            </span>
          </label>
          <button type="submit" class="primary">
            Review and promote…
          </button>
        </form>
      )}
      {isReviewing && (
        <PromoteDialog request={{ source, target, exclude, prune }} onClose={() => setReviewing(false)} />
      )}
    </>
  );
}

function PromoteDialog({
  request,
  onClose,
}: {
  request: Parameters<ConsoleApi['planPromote']>[0];
  onClose(): void;
}) {
  const preview = useQuery('planPromote', request);
  const title = (
    <>
      Promote <PrefixName prefix={request.source} /> to <PrefixName prefix={request.target} />
    </>
  );
  return <PlanDialog preview={preview} title={title} action="Promote" outcome="Promoted" onClose={onClose} />;
}
