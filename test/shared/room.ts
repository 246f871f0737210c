import { setRoom } from '../../src/ports/room.ts';

/** Answers `hasRoom` in place of the heap of this process, until `resetRoom`. */
export function fakeRoom(has: (bytes: number) => boolean, freeBytes = 0): void {
  setRoom({ has, freeBytes: () => freeBytes, codeBytes: () => 0 });
}

export function resetRoom(): void {
  setRoom(undefined);
}
