import { type ReservedLongPoll } from "#postgres/deliveries/pull/handover.ts";
import { type HandoverTerms } from "#postgres/deliveries/pull/pull.ts";
import { type PullQueue } from "#postgres/deliveries/pull/queue.ts";
import {
  keepLongPoll,
  type LongPoll,
  type LongPollObserver,
  openLongPoll,
  type PollingCall,
} from "./long-poll.ts";

/** Identifies a long poll on every server. */
export interface LongPollRef {
  readonly queue: PullQueue;
  /** The random id that the client chose for it. */
  readonly waitId: bigint;
}

/** A long poll's id with its client, from `formatLeaseholder`. */
interface ClientRef extends LongPollRef {
  readonly holder?: string;
}

/** The long polls of this process that accept handovers. The persist worker finds them here. */
export interface Handovers {
  /** Starts the long poll with this id, or resumes it if it is kept. */
  open(ref: ClientRef, call: PollingCall): LongPoll;
  /** Starts a long poll whose call has yet to arrive, for up to `room` deliveries. */
  keep(ref: ClientRef, room: number, terms: HandoverTerms): void;
  /** Whether `open` would resume this long poll. */
  isKept(ref: ClientRef): boolean;
  /** Ends the kept long polls of a subscription that may have leases. Without a key, it does so for all subscriptions. */
  releaseKept(key?: number): void;
  /**
   * Sets the oldest long poll of a subscription aside. A kept one comes last, because its client may be busy or gone.
   *
   * @param terms undefined unless the queue is known to be empty. A long poll that was kept has its own terms.
   */
  reserve(key: number, terms: HandoverTerms | undefined): ReservedLongPoll | undefined;
  /** Reacts to a client that has abandoned a long poll, which may be open, may have responded, or may have yet to arrive. */
  onAbandoned(key: number, waitId: bigint): void;
  /** Sets who releases the leases that will not reach a long poll's client. */
  onUndelivered(release: (ref: LongPollRef) => void): void;
}

interface Entry extends ClientRef {
  readonly poll: LongPoll;
  /** The terms on which it was kept. They let handovers continue while its call reads the queue again. */
  readonly terms: HandoverTerms | undefined;
}

/** An id matters only while a notification or a request with it is under way. */
const MAX_USED_IDS = 10_000;

export function createHandovers(): Handovers {
  /** By the subscription's key, oldest first. */
  const entries = new Map<number, Set<Entry>>();
  /** The ids under which a new long poll gets no handovers. `leasedFrom` is set while the id may have unreleased leases. */
  const usedIds = new Map<string, { readonly leasedFrom: PullQueue | undefined }>();
  let release: (ref: LongPollRef) => void = () => {};

  function markUsed(key: number, waitId: bigint, leasedFrom?: PullQueue): void {
    usedIds.set(`${key} ${waitId}`, { leasedFrom });
    if (usedIds.size > MAX_USED_IDS) usedIds.delete(usedIds.keys().next().value!);
  }

  /** Starts a long poll, and lists it until it ends. With a used id, it works without handovers. */
  function add(
    ref: ClientRef,
    start: (observer: LongPollObserver) => LongPoll,
    terms?: HandoverTerms,
  ): LongPoll {
    const { queue, waitId } = ref;
    const { key } = queue;
    const poll = start({
      onLeased: () => markUsed(key, waitId, queue),
      onEnded() {
        entries.get(key)?.delete(entry);
        if (entries.get(key)?.size === 0) entries.delete(key);
      },
      onUndelivered() {
        markUsed(key, waitId);
        release({ queue, waitId });
      },
    });
    const entry: Entry = { ...ref, poll, terms };
    if (!usedIds.has(`${key} ${waitId}`)) entries.getOrInsertComputed(key, () => new Set()).add(entry);
    return poll;
  }

  function find(key: number, matches: (entry: Entry) => boolean): Entry | undefined {
    for (const entry of entries.get(key) ?? []) if (matches(entry)) return entry;
    return undefined;
  }

  function findKept({ queue, waitId, holder }: ClientRef): LongPoll | undefined {
    const entry = find(queue.key, (each) => each.waitId === waitId && each.poll.state() === "kept");
    return entry?.queue.uid === queue.uid && entry.holder === holder ? entry.poll : undefined;
  }

  return {
    open(ref, call) {
      const kept = findKept(ref);
      kept?.resume(call);
      return kept ?? add(ref, (observer) => openLongPoll(call, observer));
    },
    keep: (ref, room, terms) => void add(ref, (observer) => keepLongPoll(room, observer), terms),
    isKept: (ref) => findKept(ref) !== undefined,
    releaseKept(key) {
      for (const each of key === undefined ? entries.keys() : [key])
        for (const { poll } of entries.get(each) ?? [])
          if (poll.state() === "kept" && poll.mayHaveLeases()) poll.end();
    },
    reserve(key, queueTerms) {
      // After a failover, another subscription can have the key.
      const hasRoom = ({ queue, terms, poll }: Entry): boolean =>
        queue.uid === (queueTerms ?? terms)?.uid && poll.freeRoom() > 0;
      const isIdle = ({ poll }: Entry): boolean => poll.state() === "open" && !poll.mayHaveLeases();
      const entry = find(key, (each) => isIdle(each) && hasRoom(each)) ?? find(key, hasRoom);
      if (entry === undefined) return undefined;
      const terms = queueTerms ?? entry.terms!;
      return { ...terms, waitId: entry.waitId, holder: entry.holder, ...entry.poll.reserve(terms) };
    },
    onAbandoned(key, waitId) {
      const queue = usedIds.get(`${key} ${waitId}`)?.leasedFrom;
      markUsed(key, waitId);
      for (const entry of entries.get(key) ?? []) if (entry.waitId === waitId) entry.poll.end();
      // If the client told another server, a handover can have committed between that server's release and its notification.
      if (queue !== undefined) release({ queue, waitId });
    },
    onUndelivered: (listener) => void (release = listener),
  };
}
