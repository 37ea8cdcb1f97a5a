import {
  cloudEvent,
  createWeirClient,
  dataOf,
  formatEventName,
  PublishError,
  weirErrorOf,
} from "../../sdk/index.ts";
import { createWeirTailClient } from "../../sdk/tail.ts";

// The code that the browser test bundles and runs in a page.

/** What the page saw. */
export interface Seen {
  /** How many events were acknowledged. */
  readonly acknowledged: number;
  /** The outcome and reason of each rejected event. */
  readonly refused: readonly string[];
  /** The payload bytes of one event, as read back. */
  readonly found: readonly number[];
  /** Whether that event was on the first page of a search. */
  readonly isListed: boolean;
}

/** Publishes 1,000 valid events and an invalid one, then reads one back. */
export async function publishAndFind(baseUrl: string, token: string): Promise<Seen> {
  const weir = createWeirClient({ baseUrl, token: () => Promise.resolve(token) });
  const source = `/browser/${crypto.randomUUID()}`;
  const data = new Uint8Array([0x00, 0xff, 0xc3, 0x28]);
  const refused: string[] = [];
  let acknowledged = 0;
  {
    await using publisher = weir.publisher({
      onRefused: ({ outcome, reason }) => refused.push(`${outcome} ${reason}`),
    });
    for (let number = 0; number < 1_000; number++) {
      await publisher.ready();
      const subject = String(number % 50);
      const event = cloudEvent({ id: String(number), source, type: "t", time: new Date(), subject, data });
      void publisher.publish(event).then(() => (acknowledged += 1));
    }
    void publisher
      .publish(cloudEvent({ id: "old", source, type: "t", time: "2001-01-01T00:00:00Z" }))
      .catch(() => {});
  }
  const name = formatEventName(source, "999");
  for (;;) {
    try {
      const { event } = await weir.search.getEvent({ name });
      const { events } = await weir.search.searchEvents({ pageSize: 500 });
      const found = [...(dataOf(event?.cloudEvent) ?? [])];
      return { acknowledged, refused, found, isListed: events.some((each) => each.name === name) };
    } catch (error) {
      if (weirErrorOf(error)?.reason !== "EVENT_NOT_FOUND") throw error;
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
  }
}

/** Publishes one event and returns its outcome. */
export async function publishOne(baseUrl: string, token: string): Promise<string> {
  const publisher = createWeirClient({ baseUrl, token }).publisher({ timeoutMs: 5_000 });
  try {
    await publisher.publish(cloudEvent({ id: "1", source: "/", type: "t", time: new Date() }));
    return "acknowledged";
  } catch (error) {
    return error instanceof PublishError ? `${error.outcome} ${error.reason}` : String(error);
  }
}

/** What a page saw while following events. */
export interface Followed {
  /** How many events were acknowledged, and how many distinct ones the tail yielded. */
  readonly acknowledged: number;
  readonly seen: number;
  /** How many were duplicates, and how many arrived out of order within their partition. */
  readonly twice: number;
  readonly outOfOrder: number;
  /** How often the stream was lost. */
  readonly lost: number;
}

/**
 * Publishes events while following them, until all have arrived. The last is held back until the stream has been lost
 * once. `window.seen` counts the arrivals.
 */
export async function publishAndFollow(baseUrl: string, token: string, count: number): Promise<Followed> {
  const source = `/followed/${crypto.randomUUID()}`;
  let lost = 0;
  const firstLoss = Promise.withResolvers<void>();
  const open = Promise.withResolvers<void>();
  const tail = createWeirTailClient({ baseUrl, token }).tail({
    filter: `source = "${source}"`,
    onOpen: open.resolve,
    onLost() {
      lost += 1;
      firstLoss.resolve();
    },
  });
  const follow = async (): Promise<Pick<Followed, "seen" | "twice" | "outOfOrder">> => {
    const seen = new Set<string>();
    const offsets = new Map<number, bigint>();
    let [twice, outOfOrder] = [0, 0];
    for await (const { name, position } of tail) {
      if (seen.has(name)) twice += 1;
      seen.add(name);
      const { partition, offset } = position!;
      if (offset <= (offsets.get(partition) ?? -1n)) outOfOrder += 1;
      offsets.set(partition, offset);
      Object.assign(globalThis, { seen: seen.size });
      if (seen.size === count) break;
    }
    return { seen: seen.size, twice, outOfOrder };
  };
  const following = follow();
  await open.promise;
  let acknowledged = 0;
  {
    await using publisher = createWeirClient({ baseUrl, token }).publisher();
    for (let number = 0; number < count; number++) {
      if (number === count - 1) await firstLoss.promise;
      await publisher.ready();
      // Simulates producer clocks that are off by up to an hour.
      const time = new Date(Date.now() + ((number * 7_919) % 7_200_000) - 3_600_000);
      const event = cloudEvent({ id: String(number), source, type: "t", time, subject: String(number % 50) });
      void publisher.publish(event).then(() => (acknowledged += 1));
    }
  }
  return { acknowledged, ...(await following), lost };
}
