import { type Inbox } from "../../../sdk/outbox.ts";

/** Calls a handler for one new event, as a consumer would, and resolves when the consumer would acknowledge it. */
export function runInbox<Tx>(inbox: Inbox<Tx>, handle: (tx: Tx) => unknown, options = {}): Promise<void> {
  const events = [{ source: "/shop", id: crypto.randomUUID(), extensions: {} }];
  const call = { events, options, signal: new AbortController().signal, maxLeaseMs: 60_000 };
  return inbox.run(call, async ({ tx }) => void (await handle(tx)));
}
