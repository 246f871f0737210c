import { useRef, useState } from 'preact/hooks';
import type { Choices, RollbackStep } from '../api.ts';
import { useQuery } from './hooks.ts';
import { Notice, PrefixName } from './parts.tsx';
import { Choice, PlanDialog } from './plan-dialog.tsx';
import { nameOf } from './routes.ts';

type Steps = readonly RollbackStep[];

/** If the rollback stops, the user chooses another one. That may have several steps, each with its own diff. */
export function RollbackDialog({
  target,
  rev,
  onClose,
}: {
  target: RollbackStep;
  rev: number;
  onClose(): void;
}) {
  const [steps, setSteps] = useState<Steps>([target]);
  const proceed = (next: Steps) => (next.length === 0 ? onClose() : setSteps(next));
  return <StepDialog key={JSON.stringify(steps)} steps={steps} rev={rev} proceed={proceed} />;
}

function StepDialog({ steps, rev, proceed }: { steps: Steps; rev: number; proceed(next: Steps): void }) {
  const [step, ...rest] = steps as [RollbackStep, ...Steps];
  const preview = useQuery('planRollback', { ...step, rev });
  const isApplied = useRef(false);
  const choices = preview.error?.choices;
  const title = (
    <>
      Roll back <StepNames steps={[step]} /> to revision {rev}
    </>
  );
  return (
    <PlanDialog
      preview={preview}
      title={title}
      action="Roll back"
      outcome="Rolled back"
      onApplied={() => {
        isApplied.current = true;
      }}
      onClose={() => proceed(isApplied.current ? rest : [])}
    >
      {rest.length > 0 && (
        <Notice tone="warning">
          Applications get their earlier values once you have also rolled back <StepNames steps={rest} />,
          which comes next.
        </Notice>
      )}
      {choices?.ways.map(way => (
        <Choice key={way.length} purpose={purposeOf(way, choices)} onChoose={() => proceed(way)}>
          Roll back <StepNames steps={way} />…
        </Choice>
      ))}
      {choices?.worksAlone && (
        <Choice
          purpose="To leave the other layers as they are"
          onChoose={() => proceed([{ ...step, isAlone: true }])}
        >
          Roll back <StepNames steps={[{ ...step, isAlone: true }]} />…
        </Choice>
      )}
    </PlanDialog>
  );
}

function StepNames({ steps }: { steps: Steps }) {
  return (
    <>
      {steps.map((step, index) => (
        <span key={step.path}>
          {index > 0 && ', and then '}
          <PrefixName prefix={nameOf(step)} />
          {step.includesEncrypted && ' with its secrets'}
        </span>
      ))}
    </>
  );
}

function purposeOf(way: Steps, { ways }: Choices): string {
  if (way.length > 1) return 'To restore those values layer by layer';
  return ways.length > 1
    ? 'To restore them in one revision, with all else in this prefix'
    : 'To restore those values';
}
