/** Adds an item to the next batch, and settles like the call that sends it. */
export type Batcher<Item> = (item: Item) => Promise<void>;

/** Sends one batch at a time. Items that are added together, or while a call is running, share the next one. */
export function createBatcher<Item>(
  maxSize: number,
  send: (items: Item[]) => Promise<unknown>,
): Batcher<Item> {
  let open: { readonly items: Item[]; readonly sent: Promise<void> } | undefined;
  let previous: Promise<unknown> = Promise.resolve();

  async function sendAfter(turn: Promise<unknown>, items: Item[]): Promise<void> {
    await turn;
    await new Promise((resolve) => setTimeout(resolve));
    if (open?.items === items) open = undefined;
    await send(items);
  }

  return (item) => {
    if (open === undefined || open.items.length >= maxSize) {
      const items: Item[] = [];
      open = { items, sent: sendAfter(previous, items) };
      previous = open.sent.catch(() => {});
    }
    open.items.push(item);
    return open.sent;
  };
}
