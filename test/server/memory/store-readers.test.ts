import { expect } from 'chai';
import { StoreReaders } from '../../../server/memory/store-readers.ts';
import { fakeRoom, resetRoom } from '../../shared/room.ts';

describe('the readers of copies of the store', () => {
  afterEach(resetRoom);

  it('a reader is notified once when the heap has no room, unless it has ended', () => {
    const readers = new StoreReaders();
    const notified: string[] = [];
    const ended = () => notified.push('ended');
    readers.add(() => notified.push('running'));
    readers.add(ended);
    readers.delete(ended);
    fakeRoom(bytes => bytes <= 100);
    readers.notifyIfShort(100);
    expect(notified).to.eql([]);
    readers.notifyIfShort(101);
    readers.notifyIfShort(101);
    expect(notified).to.eql(['running']);
  });
});
