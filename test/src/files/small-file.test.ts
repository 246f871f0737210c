import { truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { readSmallFile } from '../../../src/files/small-file.ts';
import { freeAddresses } from '../../../tools/shared/free-ports.ts';
import { withTempDirectory } from '../../released/release.ts';
import { runInProcess } from '../../shared/program.ts';

describe('reading a file with a size limit', () => {
  it('a file of exactly the size limit is read, and a file one byte larger is rejected', () =>
    withTempDirectory(async directory => {
      const file = join(directory, 'file');
      const content = Buffer.alloc(100_000, 'abc');
      writeFileSync(file, content);
      expect(readSmallFile(file, 100_000).equals(content)).to.equal(true);
      expect(() => readSmallFile(file, 99_999)).to.throw('exceeds the size limit of 99999 bytes');
    }));

  it('an endless device is read only up to the limit', () => {
    expect(() => readSmallFile('/dev/zero')).to.throw('/dev/zero exceeds the size limit');
  });

  it('an oversized file named in an option is rejected with an error that gives its path', () =>
    withTempDirectory(async directory => {
      const file = join(directory, 'huge');
      writeFileSync(file, '');
      truncateSync(file, 600_000_000);
      const address = ['--address', ...(await freeAddresses(1))];
      for (const args of [
        ['serve', '--config', file],
        ['get', '/a', ...address, '--tls-ca', file],
        ['get', '/a', ...address, '--user', 'ann'],
      ]) {
        const { status, err } = await runInProcess(args, { RAFTLINE_PASSWORD_FILE: file });
        expect(err, args.join(' ')).to.include(`${file} exceeds the size limit`);
        expect(status).to.equal(2);
      }
    }));
});
