import { setTimeout as sleep } from "node:timers/promises";

import { type StoredLog, type LogProgress } from "#core/store/log.ts";
import { createWakeup } from "#runtime/wakeup.ts";
import { type Logger } from "#runtime/log.ts";
import { repeat } from "#runtime/periodic.ts";
import { type Service } from "#runtime/service.ts";
import { createNotifier } from "../db/notifier.ts";
import { type Database } from "../db/pool.ts";
import { DEMAND_CHANNEL, DEMAND_INTERVAL_MS } from "./progress-demand.ts";
import { PROGRESS_CHANNEL } from "./progress-hints.ts";

/** Receives progress updates. */
export type Follower = (progress: LogProgress) => void;

/** Watches a consumer group's progress in its topic. One instance serves the whole process. */
export interface Progress extends Service {
  /**
   * Calls the follower soon and then after every lookup, even if nothing changed, until the result is disposed. With no
   * followers, no lookups run.
   */
  follow(follower: Follower): Disposable;
}

/** Options of {@link createProgress}. */
export interface ProgressOptions {
  /** Must read from the same URL as the followers do. */
  readonly store: StoredLog;
  readonly primary: Pick<Database, "listener" | "probes">;
  readonly group: string;
  readonly topic: string;
  /** The maximum time between lookups. */
  readonly pollMs: number;
  readonly log: Logger;
}

/** The minimum time between lookups, however many notifications arrive. */
const MIN_INTERVAL_MS = 10;
/** How long the LISTEN connection stays open after the last follower leaves. */
const LINGER_MS = 60_000;

/**
 * Uses one LISTEN connection and one query for all followers. A hint only triggers a lookup; polling covers replica
 * lag, connection poolers and lost connections. While the database is unavailable, followers get no updates.
 */
export function createProgress(options: ProgressOptions): Progress {
  const { store, primary, group, topic, pollMs, log } = options;
  const followers = new Set<Follower>();
  const wakeup = createWakeup();
  const listening = primary.listener.on(PROGRESS_CHANNEL, askAndWake);
  const demand = createNotifier(primary.probes, primary.listener, DEMAND_CHANNEL);
  let askedAt = -Infinity;
  let isFailing = false;

  // Asking on a timer would keep an idle installation from backing off while a tail is open.
  function askAndWake(): void {
    wakeup.notify();
    if (followers.size === 0 || performance.now() - askedAt < DEMAND_INTERVAL_MS) return;
    askedAt = performance.now();
    demand.send("");
  }

  async function lookUp(): Promise<void> {
    let found: LogProgress;
    try {
      found = await store.logProgress({ group, topic });
    } catch (error) {
      if (!isFailing) log.warn("Failed to read the consumer group's progress; retrying", { error });
      isFailing = true;
      return;
    }
    isFailing = false;
    for (const follower of followers) follower(found);
  }

  return {
    name: "progress",
    ready: Promise.resolve(),
    follow(follower) {
      // Wrapped so that the same function can follow more than once.
      const wrapper: Follower = (found) => follower(found);
      followers.add(wrapper);
      askAndWake();
      return {
        [Symbol.dispose]: () => void followers.delete(wrapper),
      };
    },
    async run(signal) {
      let wasIdle = false;
      await repeat({ name: "Following the checkpoints", intervalMs: pollMs, signal, wakeup }, async () => {
        if (wasIdle && followers.size === 0) listening.close();
        wasIdle = followers.size === 0;
        if (wasIdle) return { waitMs: LINGER_MS };
        listening.open();
        await lookUp();
        return sleep(MIN_INTERVAL_MS, undefined, { signal }).catch(() => undefined);
      });
      listening.close();
    },
  };
}
