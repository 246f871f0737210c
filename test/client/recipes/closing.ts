/** Closes resources after each test, in reverse order. */
export function closeAfterEach(): <T extends { close(): Promise<void> | void }>(what: T) => T {
  const open: { close(): Promise<void> | void }[] = [];
  afterEach(async () => {
    for (const one of open.splice(0).reverse()) await one.close();
  });
  return what => {
    open.push(what);
    return what;
  };
}
