import { rmSync } from 'node:fs';
import { expect } from 'chai';
import { DataDirectory, type DirectoryIdentity } from '../../../server/disk/data-directory.ts';
import { type FileSystem, REAL_FILE_SYSTEM } from '../../../server/disk/file-system.ts';
import { NodeMetadata, resourceShortageOf } from '../../../server/node/node-metadata.ts';
import { systemError } from '../../../sim/disk/sim-disk.ts';
import { makeScratchDirectory } from '../../shared/scratch.ts';

describe('the metadata of a node', () => {
  let path: string;
  beforeEach(() => {
    path = makeScratchDirectory();
  });
  afterEach(() => rmSync(path, { recursive: true }));

  /** Metadata of a restarted node, on a disk that counts its writes, and fails them while `errorCode` is set. */
  function open(stored: Partial<DirectoryIdentity> = {}) {
    const disk = { writes: 0, errorCode: undefined as string | undefined };
    const files: FileSystem = {
      ...REAL_FILE_SYSTEM,
      fsyncNow: () => {},
      rename: (from, to) => {
        if (disk.errorCode !== undefined) throw systemError(disk.errorCode, 'rename');
        disk.writes += 1;
        REAL_FILE_SYSTEM.rename(from, to);
      },
    };
    new DataDirectory(files, path).writeIdentity({ node: 'n1', cluster: null, ...stored });
    disk.writes = 0;
    const directory = new DataDirectory(files, path);
    return { disk, directory, metadata: new NodeMetadata('n1', directory) };
  }

  it('only a lack of disk space or of file descriptors is a temporary failure', () => {
    const codes = ['ENOSPC', 'EMFILE', 'EIO'].map(
      code => resourceShortageOf(systemError(code, 'open'), 'n1')?.code,
    );
    expect(codes).to.deep.equal(['NO_SPACE', 'BUSY', undefined]);
    const { disk, metadata } = open();
    disk.errorCode = 'EIO';
    expect(() => metadata.saveRemoval()).to.throw('EIO');
  });

  it('a restarted node knows what it has stored, and does not write it again', () => {
    const hold = { level: 3, since: 1 };
    const { disk, metadata } = open({
      peers: { n2: 'b' },
      level: 3,
      hold,
      removed: true,
      absent: ['n2', 'n3'],
    });
    metadata.saveRemoval();
    metadata.saveFeatureLevel(3);
    metadata.saveHold({ level: 3, since: 2 });
    expect(disk.writes).to.equal(0);
    expect(['n2', 'n3', 'n4'].map(id => metadata.isAbsent(id))).to.deep.equal([false, true, false]);
  });

  it('joining a cluster again adds to what the founding recorded', () => {
    const { directory, metadata } = open();
    directory.joinCluster('c', { list: 'list' });
    directory.joinCluster('c', { peers: { n2: 'b' }, absent: ['n3'], soleFounder: true });
    directory.joinCluster('c');
    expect([...metadata.directoryIds]).to.deep.equal([['n2', 'b']]);
    expect(directory.readIdentity()).to.deep.include({ list: 'list', absent: ['n3'], soleFounder: true });
  });

  it('a removal and a feature level are written once, as soon as the disk has space, and the level ends a hold', () => {
    const { disk, directory, metadata } = open({ hold: { level: 3, since: 1 } });
    for (const errorCode of ['ENOSPC', undefined, undefined]) {
      disk.errorCode = errorCode;
      metadata.saveRemoval();
      metadata.saveFeatureLevel(4);
    }
    expect(disk.writes).to.equal(2);
    expect(directory.readIdentity()).to.deep.equal({ node: 'n1', cluster: null, removed: true, level: 4 });
  });

  it('a data-directory id and a hold are used only once they are durable', () => {
    const { disk, directory, metadata } = open();
    const hold = { level: 2, since: 1 };
    disk.errorCode = 'ENOSPC';
    expect(() => metadata.saveDirectoryId('n2', 'b')).to.throw('ENOSPC');
    expect(() => metadata.saveHold(hold)).to.throw('ENOSPC');
    expect([metadata.directoryIds.size, directory.identity.hold]).to.deep.equal([0, undefined]);
    disk.errorCode = undefined;
    metadata.saveDirectoryId('n2', 'b');
    metadata.saveHold(hold);
    expect([metadata.directoryIds.get('n2'), directory.identity.hold]).to.deep.equal(['b', hold]);
  });
});
