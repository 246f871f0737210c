import { expect } from 'chai';
import { systemError } from '../../../sim/sim-disk.ts';
import type { OpenedJournal } from '../../../src/disk/journal-open.ts';
import { NodeMetadata, resourceShortageOf } from '../../../src/node/node-metadata.ts';

/** Metadata over a directory that records its writes, and fails them while `errorCode` is set. */
function open(stored: object = {}) {
  const disk = { writes: [] as unknown[][], errorCode: undefined as string | undefined };
  const methods = ['joinCluster', 'savePeerInstance', 'setRemoved', 'setLevel', 'setHold'].map(name => [
    name,
    (...args: unknown[]) => {
      if (disk.errorCode !== undefined) throw systemError(disk.errorCode, name);
      disk.writes.push([name, ...args]);
    },
  ]);
  const empty = { peers: {}, recovered: {}, level: 1, hold: undefined, isSoleFounder: false, absent: [] };
  const journal = { ...empty, directory: Object.fromEntries(methods), ...stored } as unknown as OpenedJournal;
  return { disk, metadata: new NodeMetadata('n1', journal) };
}

describe('the metadata of a node', () => {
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
    const stored = { peers: { n2: 'b' }, level: 3, hold, isSoleFounder: true, absent: ['n2', 'n3'] };
    const { disk, metadata } = open({ ...stored, recovered: { wasMember: true } });
    metadata.saveRemoval();
    metadata.saveFeatureLevel(3);
    metadata.saveHold({ level: 3, since: 2 });
    expect(disk.writes).to.deep.equal([]);
    expect(metadata).to.include({ level: 3, hold, isSoleFounder: true });
    expect(['n2', 'n3', 'n4'].map(id => metadata.isAbsent(id))).to.deep.equal([false, true, false]);
  });

  it('joining a cluster again adds to what the founding recorded', () => {
    const { disk, metadata } = open();
    metadata.joinCluster('c', 'list');
    expect(metadata.isSoleFounder).to.equal(false);
    metadata.joinCluster('c', undefined, { peers: { n2: 'b' }, absent: ['n3'], soleFounder: true });
    metadata.joinCluster('c', undefined);
    expect(disk.writes[0]).to.deep.equal(['joinCluster', 'c', { list: 'list' }]);
    expect([...metadata.directoryIds]).to.deep.equal([['n2', 'b']]);
    expect([metadata.isAbsent('n3'), metadata.isSoleFounder]).to.deep.equal([true, true]);
  });

  it('a removal and a feature level are written once, as soon as the disk has space', () => {
    const { disk, metadata } = open();
    for (const [errorCode, level] of [
      ['ENOSPC', 1],
      [undefined, 4],
      [undefined, 4],
    ] as const) {
      disk.errorCode = errorCode;
      metadata.saveRemoval();
      metadata.saveFeatureLevel(4);
      expect(metadata.level).to.equal(level);
    }
    expect(disk.writes).to.deep.equal([['setRemoved'], ['setLevel', 4]]);
  });

  it('a data-directory id and a hold are used only once they are durable', () => {
    const { disk, metadata } = open();
    const hold = { level: 2, since: 1 };
    disk.errorCode = 'ENOSPC';
    expect(() => metadata.saveDirectoryId('n2', 'b')).to.throw('ENOSPC');
    expect(() => metadata.saveHold(hold)).to.throw('ENOSPC');
    expect([metadata.directoryIds.size, metadata.hold]).to.deep.equal([0, undefined]);
    disk.errorCode = undefined;
    metadata.saveDirectoryId('n2', 'b');
    metadata.saveHold(hold);
    expect([metadata.directoryIds.get('n2'), metadata.hold]).to.deep.equal(['b', hold]);
    expect(disk.writes).to.deep.equal([
      ['savePeerInstance', 'n2', 'b'],
      ['setHold', hold],
    ]);
  });
});
