import { openJournal } from '../../src/disk/journal-open.ts';

/** Opens a data directory as a node does when it starts. Prints the number of entries and the milliseconds that it took. */
const [directory = ''] = process.argv.slice(2);
const startedAt = performance.now();
const { storage, recovered } = await openJournal(directory, { node: 'n1' });
const took = performance.now() - startedAt;
console.log(JSON.stringify({ entries: recovered.entries.length, took }));
await storage.close();
