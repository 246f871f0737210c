import { useEffect, useMemo, useState } from 'preact/hooks';
import type { ConsoleApi } from '../api.ts';
import { type ApiError, call, type Reply } from './requests.ts';

/** The pause between two loads of a query, so that a busy key cannot flood the cluster with reads. */
const MIN_RELOAD_INTERVAL_MS = 250;
const TYPING_PAUSE_MS = 300;

export interface Query<Data> {
  /** The last successful reply to this request. It stays while a reload is pending or has failed. */
  readonly data: Data | undefined;
  readonly error: ApiError | undefined;
  reload(): void;
}

export function sleep(milliseconds: number): Promise<void> {
  return new Promise(resolve => setTimeout(resolve, milliseconds));
}

/** Sends a request whenever it changes. Reloads never overlap, so replies arrive in order. */
export function useQuery<Name extends keyof ConsoleApi>(
  name: Name,
  request: Parameters<ConsoleApi[Name]>[0],
  /** While a changed request loads, the previous reply stays visible if `identity` is unchanged. */
  identity = JSON.stringify(request),
): Query<Reply<Name>> {
  const [result, setResult] = useState<{ identity: string; data?: Reply<Name>; error?: ApiError }>();
  const loader = useMemo(() => {
    const state = { isActive: true, isLoading: false, isStale: false };
    const load = async () => {
      state.isStale = true;
      if (state.isLoading) return;
      state.isLoading = true;
      while (state.isStale && state.isActive) {
        state.isStale = false;
        const startedAt = performance.now();
        const outcome = await call(name, request).then(
          data => ({ data }),
          (error: ApiError) => ({ error }),
        );
        if (!state.isActive) return;
        setResult(last => ({
          identity,
          ...(last?.identity === identity && last.data && { data: last.data }),
          ...outcome,
        }));
        await sleep(Math.max(MIN_RELOAD_INTERVAL_MS, 'data' in outcome ? performance.now() - startedAt : 0));
      }
      state.isLoading = false;
    };
    return { state, reload: () => void load() };
  }, [name, JSON.stringify(request)]);
  useEffect(() => {
    loader.reload();
    return () => {
      loader.state.isActive = false;
    };
  }, [loader]);
  const current = result?.identity === identity ? result : undefined;
  return { data: current?.data, error: current?.error, reload: loader.reload };
}

/** Tracks an action that the user starts, such as a save. */
export function useAction() {
  const [isBusy, setBusy] = useState(false);
  const [error, setError] = useState<ApiError>();
  const run = async (action: () => Promise<void>) => {
    if (isBusy) return;
    setBusy(true);
    setError(undefined);
    await action().catch(setError);
    setBusy(false);
  };
  return { isBusy, error, run };
}

export function useInterval(callback: () => void, intervalMs: number | undefined): void {
  useEffect(() => {
    if (intervalMs === undefined) return undefined;
    const timer = setInterval(callback, intervalMs);
    return () => clearInterval(timer);
  }, [callback, intervalMs]);
}

/** Tracks a piece of browser state, such as the window height, and rereads it on each window `event`. */
export function useBrowserState<Value>(event: string, read: () => Value): Value {
  const [value, setValue] = useState(read);
  useEffect(() => {
    const update = () => setValue(read());
    addEventListener(event, update);
    update();
    return () => removeEventListener(event, update);
  }, [event]);
  return value;
}

/** Makes the browser ask before it leaves the page. */
export function useUnloadWarning(hasUnsavedText: boolean): void {
  useEffect(() => {
    if (!hasUnsavedText) return undefined;
    const warn = (event: Event) => event.preventDefault();
    addEventListener('beforeunload', warn);
    return () => removeEventListener('beforeunload', warn);
  }, [hasUnsavedText]);
}

/** Debounces `value`, so that typing does not send a request for each keystroke. */
export function useSettled<Value>(value: Value): Value {
  const [settled, setSettled] = useState(value);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(value), TYPING_PAUSE_MS);
    return () => clearTimeout(timer);
  }, [value]);
  return settled;
}
