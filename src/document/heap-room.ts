/* Lets code that also runs in clients and web pages ask a node for room on its heap. A process has one heap. */

type RoomMaker = (bytes: number, isRequired: boolean) => boolean;

let roomMaker: RoomMaker = () => true;

/** Only a node calls this. Elsewhere there is always room. */
export function setRoomMaker(maker: RoomMaker): void {
  roomMaker = maker;
}

/** Collects garbage if the heap has no room for this many bytes, unless it has just done so. Returns whether it has room. */
export function makeRoom(bytes: number): boolean {
  return roomMaker(bytes, false);
}

/** For work that is refused if there is no room. It returns false only right after a collection. */
export function requireRoom(bytes: number): boolean {
  return roomMaker(bytes, true);
}
