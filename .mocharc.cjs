// Mocha finds this file from any directory below, but resolves its paths from the working directory. So they are absolute.
const { join } = require('node:path');

module.exports = {
  timeout: 60_000,
  slow: 2_000,
  exit: true,
  extension: ['test.ts'],
  recursive: true,
  require: [
    join(__dirname, 'tools/build/mocha-setup.mjs'),
    join(__dirname, 'test/shared/leak-check.ts'),
    join(__dirname, 'test/shared/cpu-time.ts'),
  ],
  reporter: join(__dirname, 'test/shared/reporter.ts'),
};
