import { type LogProgress } from "#core/store/log.ts";
import { type EventKey } from "#core/store/lookup.ts";
import { type Arrival } from "#postgres/journey/arrivals.ts";
import { type Progress } from "#postgres/log/progress.ts";

/** Waits for events that are known only by name. All waiters share one lookup each time the checkpoints move. */
export interface ArrivalWatch<Key> {
  /** Joins before the caller's own first lookup, so that no commit is missed. Returns undefined if too many wait. */
  join(event: Key): (Disposable & { readonly arrival: Promise<Arrival> }) | undefined;
}

export interface ArrivalWatchOptions<Key> {
  readonly progress: Pick<Progress, "follow">;
  /** Called again at the next progress update if it rejects. */
  readonly lookUp: (events: readonly Key[]) => Promise<readonly (Arrival | undefined)[]>;
  /** The most waiters at once. */
  readonly capacity: number;
}

interface Waiter<Key> {
  readonly event: Key;
  readonly resolve: (arrival: Arrival) => void;
}

const MAX_LOOKUP_SIZE = 100;
/** A rewound consumer can store a skipped record without moving the high-water mark. */
const RECHECK_MS = 5_000;

export function createArrivalWatch<Key = EventKey>({
  progress,
  lookUp,
  capacity,
}: ArrivalWatchOptions<Key>): ArrivalWatch<Key> {
  const waiters = new Set<Waiter<Key>>();
  let following: Disposable | undefined;
  let latest = "";
  let checked = { offsets: "", at: 0 };
  let isLookingUp = false;

  function onProgress({ passed, since }: LogProgress): void {
    const offsets = [...passed].toSorted(([a], [b]) => a - b);
    latest = `${since} ${offsets.join(" ")}`;
    if (!isLookingUp && (latest !== checked.offsets || performance.now() - checked.at > RECHECK_MS))
      void catchUp();
  }

  async function catchUp(): Promise<void> {
    isLookingUp = true;
    try {
      do {
        const started = { offsets: latest, at: performance.now() };
        await checkAll([...waiters]);
        checked = started;
      } while (latest !== checked.offsets);
    } catch {
      // The database is unavailable or busy. The next progress update tries again.
    } finally {
      isLookingUp = false;
    }
  }

  async function checkAll(all: readonly Waiter<Key>[]): Promise<void> {
    for (let from = 0; from < all.length; from += MAX_LOOKUP_SIZE) {
      const batch = all.slice(from, from + MAX_LOOKUP_SIZE);
      const arrivals = await lookUp(batch.map(({ event }) => event));
      for (const [index, arrival] of arrivals.entries()) if (arrival) batch[index]!.resolve(arrival);
    }
  }

  return {
    join(event) {
      if (waiters.size >= capacity) return undefined;
      const { promise: arrival, resolve } = Promise.withResolvers<Arrival>();
      const waiter = { event, resolve };
      waiters.add(waiter);
      following ??= progress.follow(onProgress);
      return {
        arrival,
        [Symbol.dispose]() {
          waiters.delete(waiter);
          if (waiters.size > 0) return;
          following?.[Symbol.dispose]();
          following = undefined;
        },
      };
    },
  };
}
