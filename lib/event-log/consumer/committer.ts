import { type Logger } from "#runtime/log.ts";

import { type Member } from "./member.ts";

/** Commits the offsets of one assignment. Failures are logged. */
export interface Committer {
  /** Commits the offset soon, unless a later one of its partition replaces it first. */
  commit(partition: number, offset: bigint): void;
  /** Commits the waiting offsets now. Never rejects. */
  readonly flush: () => Promise<void>;
}

/** Handlers resume from their own checkpoints, so committed offsets mostly serve Kafka's tools and can lag a little. */
const INTERVAL_MS = 250;

/** Commits the first offset at once, and later ones together four times a second, while the partitions are still owned. */
export function createCommitter(
  member: Pick<Member, "commit">,
  isStillOwner: () => boolean,
  log: Logger,
): Committer {
  let due = new Map<number, bigint>();
  let committed: Promise<void> = Promise.resolve();
  let isWaiting = false;

  async function commitDue(): Promise<void> {
    if (due.size === 0 || !isStillOwner()) return;
    const offsets = due;
    due = new Map();
    await member.commit(offsets).catch((error: unknown) => {
      log.warn("Offset commit failed; the next commit will supersede it", {
        offsets: Object.fromEntries(offsets),
        error,
      });
    });
  }

  const flush = (): Promise<void> => (committed = committed.then(commitDue));

  function commitAndWait(): void {
    isWaiting = due.size > 0 && isStillOwner();
    if (isWaiting) void flush().then(() => setTimeout(commitAndWait, INTERVAL_MS).unref());
  }

  return {
    commit(partition, offset) {
      due.set(partition, offset);
      if (!isWaiting) commitAndWait();
    },
    flush,
  };
}
