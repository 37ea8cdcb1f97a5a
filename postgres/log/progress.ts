import { setTimeout as sleep } from "node:timers/promises";

import { createWakeup } from "#runtime/wakeup.ts";
import { type Logger } from "#runtime/log.ts";
import { type Service } from "#runtime/service.ts";
import { createListening } from "../db/listener.ts";
import { type LogProgress, logProgress } from "./positions.ts";
import { type Database } from "../db/pool.ts";
import { PROGRESS_CHANNEL } from "./progress-hints.ts";

/** Who is told of progress. */
export type Follower = (progress: LogProgress) => void;

/** Watches how far a consumer group has come in its topic, for all of a process. */
export interface Progress extends Service {
  /**
   * Tells the follower how far the group has come: soon, and from then on whenever that was looked up, be it the same as before.
   * Until the answer is disposed of. While nobody follows nothing is looked up.
   */
  follow(follower: Follower): Disposable;
}

/** What {@link createProgress} needs. */
export interface ProgressOptions {
  /** Where the checkpoints are looked up: where their rows are read. */
  readonly database: Database;
  /** Where notifications come from: the primary. */
  readonly url: string;
  readonly group: string;
  readonly topic: string;
  /** The longest time from one look to the next, in milliseconds. */
  readonly pollMs: number;
  readonly log: Logger;
}

/** The shortest time from one look to the next, in milliseconds, however many notifications come. */
const REST_MS = 10;
/** How long the connection stays after the last follower has gone, in milliseconds. */
const LINGER_MS = 60_000;

/**
 * One connection listens for the workers' hints and one statement looks up all checkpoints, whoever and however many follow. A
 * hint only wakes; without any (a replica's delay, a pooler in between, a lost connection) there is the poll. Where the
 * database does not answer, followers hear nothing until it does.
 */
export function createProgress(options: ProgressOptions): Progress {
  const { database, group, topic, pollMs, log } = options;
  const followers = new Set<Follower>();
  const bell = createWakeup();
  const listening = createListening({
    url: options.url,
    channel: PROGRESS_CHANNEL,
    applicationName: "weir server progress",
    heard: bell.notify,
    log,
  });
  let isAway = false;

  async function look(): Promise<void> {
    let found: LogProgress;
    try {
      found = await logProgress(database, { group, topic });
    } catch (error) {
      if (!isAway) log.warn("How far the store has come cannot be looked up at the moment", { error });
      isAway = true;
      return;
    }
    isAway = false;
    for (const follower of followers) follower(found);
  }

  return {
    name: "progress",
    ready: Promise.resolve(),
    follow(follower) {
      // A function may follow more than once.
      const own: Follower = (found) => follower(found);
      followers.add(own);
      bell.notify();
      return {
        [Symbol.dispose]: () => void followers.delete(own),
      };
    },
    async run(signal) {
      while (!signal.aborted) {
        if (followers.size > 0) {
          listening.open();
          await look();
          await sleep(REST_MS, undefined, { signal }).catch(() => undefined);
          await bell.wait(pollMs, signal);
        } else {
          await bell.wait(LINGER_MS, signal);
          if (followers.size === 0) listening.close();
        }
      }
      listening.close();
    },
  };
}
