/* Lets code that also runs in clients and web pages ask a node for room on its heap. A process has one heap. */

let roomMaker = (_bytes: number): boolean => true;

/** Only a node calls this. Elsewhere there is always room. */
export function setRoomMaker(maker: (bytes: number) => boolean): void {
  roomMaker = maker;
}

/** Collects garbage if the heap has no room for this many bytes. Returns whether it has room now. */
export function makeRoom(bytes: number): boolean {
  return roomMaker(bytes);
}
