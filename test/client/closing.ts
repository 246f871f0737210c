/** Closes resources after each test, in reverse order. */
export function closeAfterEach(): <T extends { close(): Promise<void> | void }>(resource: T) => T {
  const open: { close(): Promise<void> | void }[] = [];
  afterEach(async () => {
    for (const resource of open.splice(0).reverse()) await resource.close();
  });
  return resource => {
    open.push(resource);
    return resource;
  };
}
