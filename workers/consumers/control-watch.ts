import { CONTROL_CHANNEL, type GroupControl, readControl } from "#postgres/consumers/control.ts";
import { createChannelListener } from "#postgres/db/listener.ts";
import { type Database } from "#postgres/db/pool.ts";
import { createWakeup } from "#runtime/wakeup.ts";
import { type Logger } from "#runtime/log.ts";

/** Knows what a consumer group is to do. */
export interface ControlWatch {
  /** As it was last read; undefined until it was. While the database is away that stands. */
  readonly control: GroupControl | undefined;
  /** Settles when that is another than now. */
  readonly change: Promise<void>;
  /** Reads it again and again until the signal is raised. */
  run(signal: AbortSignal): Promise<void>;
}

/** What {@link createControlWatch} needs. */
export interface ControlWatchOptions {
  readonly db: Database;
  /** The same database, for a connection that listens. */
  readonly url: string;
  readonly group: string;
  readonly log: Logger;
}

/** The longest time from one look to the next, in milliseconds; a notification brings it forward. */
const POLL_MS = 1_000;

/** One connection that listens, and one statement a second. */
export function createControlWatch({ db, url, group, log }: ControlWatchOptions): ControlWatch {
  const wakeup = createWakeup();
  const listening = createChannelListener({
    url,
    channel: CONTROL_CHANNEL,
    applicationName: "weir workers control",
    onNotify: wakeup.notify,
    log,
  });
  let control: GroupControl | undefined;
  let changed = Promise.withResolvers<void>();
  let isUnavailable = false;

  async function poll(): Promise<void> {
    try {
      const read = await readControl(db, group);
      isUnavailable = false;
      if (read.revision === control?.revision) return;
      control = read;
      changed.resolve();
      changed = Promise.withResolvers();
    } catch (error) {
      if (!isUnavailable)
        log.warn("What the group is to do cannot be read at the moment; what was last known stands", {
          error,
        });
      isUnavailable = true;
    }
  }

  return {
    get control() {
      return control;
    },
    get change() {
      return changed.promise;
    },
    async run(signal) {
      listening.open();
      while (!signal.aborted) {
        await poll();
        await wakeup.wait(POLL_MS, signal);
      }
      listening.close();
    },
  };
}
