/** A bug in raftline. The node stops instead of continuing in a state that should be impossible. */
export class BrokenInvariantError extends Error {
  constructor(details: string) {
    super(`broken invariant: ${details}`);
    this.name = 'BrokenInvariantError';
  }
}
