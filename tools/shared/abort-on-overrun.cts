/*
 * A node survives a burst that exceeds its heap limit (see src/memory/heap-overrun.ts). Tests preload this file, so that
 * the burst aborts the node all the same, and memory that no account knows of does not go unnoticed.
 */
const { prototype } = process.getBuiltinModule('node:inspector').Session;
const { connect } = prototype;

prototype.connect = function (this: typeof prototype): void {
  connect.call(this);
  this.on('Debugger.paused', () => {
    console.error('FATAL ERROR: the node has exceeded its heap limit');
    process.abort();
  });
};
