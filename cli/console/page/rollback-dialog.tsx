import type { Target } from '../api.ts';
import { useConsole } from './context.ts';
import { DiffView } from './diff-view.tsx';
import { useQuery } from './hooks.ts';
import { invalidate } from './live-keys.ts';
import { formatCount, KeyName, Pending, Rejections, WriteDialog } from './parts.tsx';
import { call } from './requests.ts';

/** Shows the plan of a rollback. The plan is not reloaded, so exactly what the user saw is applied, or nothing. */
export function RollbackDialog({ target, rev, onClose }: { target: Target; rev: number; onClose(): void }) {
  const { announce } = useConsole();
  const { data, error } = useQuery('planRollback', { ...target, rev });
  const { plan = '', changes = [], rejections = [] } = data ?? {};
  const write = async (message: string) => {
    const reply = await call('applyRollback', { plan, message }).finally(() => invalidate());
    announce(`Rolled back in revision ${reply.rev}`);
  };
  return (
    <WriteDialog
      title={
        <>
          Roll back {target.path === '' ? 'all keys' : <KeyName path={target.path} />} to revision {rev}
        </>
      }
      action="Roll back"
      canWrite={changes.length > 0 && rejections.length === 0}
      conflictMessage="A key has changed since this diff was made. Cancel, and roll back again to see the new diff."
      write={write}
      onClose={onClose}
    >
      {data === undefined ? (
        <Pending error={error} />
      ) : (
        <p>
          {changes.length === 0
            ? 'There is nothing to roll back.'
            : `This changes ${formatCount(changes.length, 'key')} in one revision.`}{' '}
          {data.leasedKeys > 0 && `It leaves ${formatCount(data.leasedKeys, 'leased key')} alone.`}
        </p>
      )}
      <Rejections reasons={rejections} />
      {changes.map(({ key, type, diff }) => (
        <div key={key}>
          <p class="change-head">
            <span class={`tag ${type}`}>{type}</span>
            <KeyName path={key} />
          </p>
          <DiffView diff={diff} load={reveal => call('rollbackDiff', { plan, key, reveal })} />
        </div>
      ))}
    </WriteDialog>
  );
}
