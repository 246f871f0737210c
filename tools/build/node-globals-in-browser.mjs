// The globals of Node that the production code uses, for the simulator in a browser.
import { Buffer as BrowserBuffer } from 'buffer';
import modules from './node-in-browser.cjs';

export const Buffer = BrowserBuffer;
export const process = {
  env: {},
  pid: 1,
  platform: 'browser',
  stderr: { write: () => {} },
  getBuiltinModule: (/** @type {keyof typeof modules} */ name) => modules[name],
};
