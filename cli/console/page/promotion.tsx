import { useState } from 'preact/hooks';
import type { ConsoleApi } from '../api.ts';
import { useQuery } from './hooks.ts';
import { useKeptState } from './kept-state.ts';
import { PrefixName } from './parts.tsx';
import { Choice, PlanDialog } from './plan-dialog.tsx';
import { nameOf } from './routes.ts';

interface PromotionProps {
  readonly source: string;
  readonly target: string;
  /** Whether the source was named with `only:`. */
  readonly isAlone: boolean;
  readonly hasDifferences: boolean;
}

/** A form with the options of `raftline promote`. Submitting it opens a dialog with the resulting plan. */
export function Promotion({ source, target, isAlone, hasDifferences }: PromotionProps) {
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
        <PromoteDialog
          request={{ source, target, exclude, prune, isAlone }}
          onClose={() => setReviewing(false)}
        />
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
  const [isAlone, setAlone] = useState(request.isAlone ?? false);
  const preview = useQuery('planPromote', { ...request, isAlone });
  const title = (
    <>
      Promote <PrefixName prefix={nameOf({ path: request.source, isAlone })} /> to{' '}
      <PrefixName prefix={request.target} />
    </>
  );
  return (
    <PlanDialog preview={preview} title={title} action="Promote" outcome="Promoted" onClose={onClose}>
      {preview.error?.choices?.worksAlone && (
        <Choice purpose="To copy the layer's own keys, whatever it inherits" onChoose={() => setAlone(true)}>
          Promote <PrefixName prefix={nameOf({ path: request.source, isAlone: true })} />…
        </Choice>
      )}
    </PlanDialog>
  );
}
