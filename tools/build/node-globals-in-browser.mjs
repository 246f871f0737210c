// The globals of Node that the production code uses, for the simulator in a browser.
import { Buffer as BrowserBuffer } from 'buffer';

export const Buffer = BrowserBuffer;
export const process = { env: {}, pid: 1, platform: 'browser', stderr: { write: () => {} } };
