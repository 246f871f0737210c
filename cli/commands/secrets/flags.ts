import { IDENTITY_FLAG } from '../../options/identity.ts';
import { type Flags, type Invocation, MESSAGE_FLAG } from '../../program/command-spec.ts';

export const SECRETS_FLAGS = {
  file: {
    type: 'string',
    value: 'FILE',
    about: 'the file that lists the layers (default for encrypt and decrypt: raftline.yaml)',
  },
  write: {
    type: 'boolean',
    about: "with encrypt: put the token into the layer's file; without a KEY, encrypt all plain secrets",
  },
  empty: { type: 'boolean', about: 'with encrypt and a KEY: the secret is the empty string' },
  ...IDENTITY_FLAG,
  ...MESSAGE_FLAG,
  json: { type: 'boolean', about: 'print the result as a JSON object' },
} satisfies Flags;

export type SecretsInvocation = Invocation<typeof SECRETS_FLAGS>;
