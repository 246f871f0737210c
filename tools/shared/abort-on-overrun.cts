/*
 * A node survives a burst that exceeds its heap limit (see src/memory/heap-overrun.ts). Tests preload this file, so that
 * the burst aborts the node all the same, and memory that no account knows of does not go unnoticed. The debugger
 * is enabled and takes its memory, but the node is told that this has failed, so it does not count on an overrun.
 */
const { prototype } = process.getBuiltinModule('node:inspector').Session;
const { post } = prototype;

prototype.post = function (this: typeof prototype, ...parameters: unknown[]): void {
  Reflect.apply(post, this, parameters);
  if (parameters[0] !== 'Debugger.enable') return;
  this.on('Debugger.paused', () => {
    console.error('FATAL ERROR: the node has exceeded its heap limit');
    process.abort();
  });
  throw new Error('an overrun aborts this node');
};
