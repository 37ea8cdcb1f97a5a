import pg from "pg";

import { type Logger } from "#runtime/log.ts";

/** What {@link createChannelListener} needs. */
export interface ChannelListenerOptions {
  /** The database, a primary: a replica takes no LISTEN. */
  readonly url: string;
  /** A name of ours, which needs no quotes. */
  readonly channel: string;
  /** What the server shows in pg_stat_activity. */
  readonly applicationName: string;
  /** Called for every notification, and when the connection stands (anew): what came before it was missed. */
  readonly onNotify: () => void;
  readonly log: Logger;
}

/** One connection that listens on a channel. */
export interface ChannelListener {
  /** Sees to it that there is the connection, again and again where it is lost, until {@link close}. */
  open(): void;
  close(): void;
}

const CONNECT_TIMEOUT_MS = 5_000;
const RETRY_MS = 1_000;

/** Makes no connection until it is opened. What keeps it from one is logged once, until there is one again. */
export function createChannelListener({
  url,
  channel,
  applicationName,
  onNotify,
  log,
}: ChannelListenerOptions): ChannelListener {
  let client: pg.Client | undefined;
  let retry: NodeJS.Timeout | undefined;
  let isOpen = false;
  let hasWarned = false;

  async function connect(): Promise<void> {
    const connection = new pg.Client({
      connectionString: url,
      application_name: applicationName,
      connectionTimeoutMillis: CONNECT_TIMEOUT_MS,
      query_timeout: CONNECT_TIMEOUT_MS,
      keepAlive: true,
      keepAliveInitialDelayMillis: 10_000,
    });
    client = connection;
    const onLost = (error?: unknown): void => {
      if (client !== connection) return;
      client = undefined;
      end(connection);
      if (!hasWarned) log.warn("Notifications are not heard at the moment; there are polls", { error });
      hasWarned = true;
      retry = setTimeout(() => void connect(), RETRY_MS).unref();
    };
    connection.on("error", onLost).on("end", onLost).on("notification", onNotify);
    try {
      await connection.connect();
      await connection.query(`listen ${channel}`);
    } catch (error) {
      onLost(error);
      return;
    }
    if (client !== connection) return;
    if (hasWarned) log.info("Notifications are heard again");
    hasWarned = false;
    onNotify();
  }

  return {
    open() {
      if (isOpen) return;
      isOpen = true;
      void connect();
    },
    close() {
      isOpen = false;
      clearTimeout(retry);
      const connection = client;
      client = undefined;
      if (connection !== undefined) end(connection);
    },
  };
}

/** Rejects where the connection broke or never stood, which changes nothing. */
function end(client: pg.Client): void {
  client.end().catch(() => undefined);
}
