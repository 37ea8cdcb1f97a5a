import type pg from "pg";

import { queryRow } from "./db/sessions/connection.ts";

/** The settings that decide how much write-ahead log (WAL) an event causes. */
export interface WalSettings {
  readonly walCompression: string;
  readonly toastCompression: string;
  readonly checkpointSeconds: number;
  readonly hasLz4: boolean;
}

/** Half of what is advised, so that someone who has chosen a value near it is left in peace. */
const MIN_CHECKPOINT_SECONDS = 15 * 60;

/** Reads them as they apply to this session. It needs no privilege. */
export function readWalSettings(client: pg.Client, timeoutMs: number): Promise<WalSettings> {
  return queryRow(
    client,
    `select setting as "walCompression", 'lz4' = any (enumvals) as "hasLz4",
      current_setting('default_toast_compression') as "toastCompression",
      (select setting::int from pg_settings where name = 'checkpoint_timeout') as "checkpointSeconds"
    from pg_settings where name = 'wal_compression'`,
    timeoutMs,
  );
}

/**
 * The assignments that would make writing events cheaper, such as "checkpoint_timeout = 30min". PostgreSQL copies a whole page
 * to the WAL at its first change after a checkpoint, and each event changes many pages of the term index.
 */
export function adviseOnWal({
  walCompression,
  toastCompression,
  checkpointSeconds,
  hasLz4,
}: WalSettings): string[] {
  const best = hasLz4 ? "lz4" : "pglz";
  return [
    ![best, "zstd"].includes(walCompression) && `wal_compression = ${best}`,
    checkpointSeconds < MIN_CHECKPOINT_SECONDS && "checkpoint_timeout = 30min",
    hasLz4 && toastCompression === "pglz" && "default_toast_compression = lz4",
  ].filter((each) => each !== false);
}
