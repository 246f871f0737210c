/** What the page says about a stage that has one server, and so no messages between nodes to follow in a tour. */
export interface Introduction {
  readonly stage: number;
  readonly title: string;
  readonly text: string;
  readonly whatBreaks: string;
}

export const INTRODUCTIONS: readonly Introduction[] = [
  {
    stage: 0,
    title: 'One server',
    text: 'n1 keeps values under names, called keys, in memory. A request is one line of JSON, and so is its reply. Write a key with the button below the picture.',
    whatBreaks: 'Then click n1, kill it and restart it. The key is gone, since nothing else had a copy.',
  },
  {
    stage: 1,
    title: 'A client',
    text: 'The server stays the same. Programs reach it through a client library, which matches replies to requests, gives up after a timeout and reconnects.',
    whatBreaks:
      'Click n1, kill it, and try to write a key. No client can help while the only server is down. Stage 2 adds four more.',
  },
];
