import { ImageReader, serializeStore } from '../../../server/state/image.ts';
import type { Store } from '../../../server/state/store.ts';

/** The store that a node loads from a snapshot of this one. */
export function reload(store: Store): Store {
  const reader = new ImageReader();
  for (const record of serializeStore(store)) reader.addRecord(JSON.parse(JSON.stringify(record)));
  return reader.finish();
}
