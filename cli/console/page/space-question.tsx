import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { KeyName, Notice } from './parts.tsx';

const STRAY_SPACE = /(?:^|\/)\s|\s(?:\/|$)/;

/** Asks before a new key gets a name with white space at either end, since the tree would not show that. */
export function useSpaceQuestion(key: string): { isSettled: boolean; question: ComponentChildren } {
  const [acceptedKey, setAcceptedKey] = useState<string>();
  if (!STRAY_SPACE.test(key)) return { isSettled: true, question: null };
  const isSettled = acceptedKey === key;
  const question = (
    <Notice tone="warning">
      <p>
        A name in “<KeyName path={key} />” begins or ends with white space. The key will look like the one
        without it, but applications tell them apart.
      </p>
      <label>
        <input
          type="checkbox"
          checked={isSettled}
          onChange={() => setAcceptedKey(isSettled ? undefined : key)}
        />
        Keep the white space
      </label>
    </Notice>
  );
  return { isSettled, question };
}
