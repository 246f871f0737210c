/** Looks up an own property. Keys come from users, and may be inherited names such as `constructor`. */
export function getOwn<Item>(table: Readonly<Record<string, Item>>, name: string): Item | undefined {
  return Object.hasOwn(table, name) ? table[name] : undefined;
}
