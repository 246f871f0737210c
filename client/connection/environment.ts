interface DenoGlobal {
  readonly permissions?: {
    querySync?(permission: { readonly name: 'env'; readonly variable: string }): { readonly state: string };
  };
}

/**
 * Reads a variable that the client can do without. Deno throws, or prompts, for one that `--allow-env` does not list, so
 * that counts as unset. The variables of the login and of TLS are read directly: overlooking one in silence could send
 * a password without encryption.
 */
export function readOptionalVariable(name: string): string | undefined {
  const { Deno } = globalThis as { readonly Deno?: DenoGlobal };
  const state = Deno?.permissions?.querySync?.({ name: 'env', variable: name }).state ?? 'granted';
  return state === 'granted' ? process.env[name] : undefined;
}
