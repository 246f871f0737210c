import { escapeInvisible } from '../../../src/wire/text.ts';
import { useQuery } from './hooks.ts';
import { useFullReload } from './live-keys.ts';
import { Paragraph } from './parts.tsx';

interface KeyRulesViewProps {
  readonly path: string;
  /** The text in the editor; null if it is masked. */
  readonly value: string | null;
  readonly onChoose: ((value: string) => void) | undefined;
}

/** The description, range and choices of a key, if a schema has them. */
export function KeyRulesView({ path, value, onChoose }: KeyRulesViewProps) {
  const { data, reload } = useQuery('rules', { key: path });
  useFullReload(reload);
  const { descriptions = [], limits = [], choices = [] } = data ?? {};
  if (descriptions.length + limits.length + choices.length === 0) return null;
  return (
    <section class="rules" aria-label="Schema">
      {descriptions.map(text => (
        <Paragraph key={text} text={text} />
      ))}
      {limits.length > 0 && (
        <p class="muted">{escapeInvisible(limits.join(', ').replace(/^./, first => first.toUpperCase()))}</p>
      )}
      {choices.length > 0 && (
        <div class="actions choices">
          <span class="muted">One of</span>
          {choices.map(choice => {
            const text = escapeInvisible(choice) || '(empty)';
            if (onChoose === undefined)
              return (
                <code key={choice} class="tag">
                  {text}
                </code>
              );
            return (
              <button
                key={choice}
                type="button"
                aria-pressed={choice === value}
                onClick={() => onChoose(choice)}
              >
                {text}
              </button>
            );
          })}
        </div>
      )}
    </section>
  );
}
