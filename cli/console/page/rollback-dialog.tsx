import type { Target } from '../api.ts';
import { useQuery } from './hooks.ts';
import { PrefixName } from './parts.tsx';
import { PlanDialog } from './plan-dialog.tsx';

export function RollbackDialog({ target, rev, onClose }: { target: Target; rev: number; onClose(): void }) {
  const preview = useQuery('planRollback', { ...target, rev });
  const title = (
    <>
      Roll back <PrefixName prefix={target.path} /> to revision {rev}
    </>
  );
  return (
    <PlanDialog preview={preview} title={title} action="Roll back" outcome="Rolled back" onClose={onClose} />
  );
}
