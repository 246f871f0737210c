/*
 * Tells whether the process waits for a file operation or a child process. It observes Node's public functions, since the
 * resources that Node.js uses for them, and which of those it lists as active, change between versions.
 */
import type { ChildProcess } from 'node:child_process';
import { subscribe } from 'node:diagnostics_channel';
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';

type Operation = (...args: unknown[]) => unknown;
/** Stands in for a call of an operation, as the `apply` trap of a proxy. */
type Observer = (operation: Operation, receiver: unknown, args: unknown[]) => unknown;

let pendingOperations = 0;
const children = new Set<ChildProcess>();
const observed = new WeakSet<object>();

/** From the first call on, this lasts as long as the process. */
export function observeRealWork(): void {
  if (observed.has(fs)) return;
  observeMethods(fs, countUntilCallback, name => `${name}Sync` in fs);
  observeMethods(fs.promises, countUntilSettled);
  syncBuiltinESMExports();
  subscribe('child_process', message => observeChild((message as { process: ChildProcess }).process));
}

export function hasRealWork(): boolean {
  for (const child of children)
    if (child.pid === undefined || child.exitCode !== null || child.signalCode !== null)
      children.delete(child);
  return pendingOperations > 0 || children.size > 0;
}

function observeChild(child: ChildProcess): void {
  children.add(child);
  child.once('exit', () => children.delete(child));
  // Nothing waits for a child that runs in the background.
  const unref = child.unref.bind(child);
  child.unref = () => {
    children.delete(child);
    unref();
  };
}

function observeMethods(
  owner: object,
  apply: Observer,
  isOperation = (name: string): boolean => name !== 'constructor',
): void {
  if (observed.has(owner)) return;
  observed.add(owner);
  // A proxy keeps the properties of a function, such as those for `promisify`.
  for (const [name, { value }] of Object.entries(Object.getOwnPropertyDescriptors(owner)))
    if (typeof value === 'function' && isOperation(name))
      Reflect.set(owner, name, new Proxy(value, { apply }));
}

const countUntilCallback: Observer = (operation, receiver, args) => {
  const callback = args.at(-1);
  if (typeof callback !== 'function') return operation.apply(receiver, args);
  const onDone = (...results: unknown[]): void => {
    pendingOperations -= 1;
    callback(...results);
  };
  const result = operation.apply(receiver, args.with(-1, onDone));
  pendingOperations += 1; // not before the call, which throws for invalid arguments
  return result;
};

const countUntilSettled: Observer = (operation, receiver, args) => {
  const result = operation.apply(receiver, args);
  // `writeFile` can take a stream, whose source may wait for simulated time.
  if (!(result instanceof Promise) || args.some(arg => Symbol.asyncIterator in Object(arg))) return result;
  pendingOperations += 1;
  return result.then(observeFileHandle).finally(() => {
    pendingOperations -= 1;
  });
};

/** Node.js does not export the class `FileHandle`, so its methods are found through the result of `open`. */
function observeFileHandle(result: unknown): unknown {
  if (result instanceof Object && 'fd' in result)
    for (const owner of [result, Object.getPrototypeOf(result)]) observeMethods(owner, countUntilSettled);
  return result;
}
