import type pg from "pg";

import { queryRow } from "./db/sessions/connection.ts";

/** Waits for `work`, and returns how long that took. */
export async function millisecondsOf(work: Promise<unknown>): Promise<number> {
  const start = performance.now();
  await work;
  return Math.ceil(performance.now() - start);
}

/** By how many milliseconds PostgreSQL's clock is at least ahead of this machine's. Negative if it is behind. */
export async function measureClockOffset(client: pg.Client, timeoutMs: number): Promise<number> {
  const before = Date.now();
  const text = "select (extract(epoch from clock_timestamp()) * 1000)::int8 as now";
  const now = Number((await queryRow<{ now: string }>(client, text, timeoutMs)).now);
  // PostgreSQL read its clock at some point during the round trip, so only the excess is certain.
  return now < before ? now - before : Math.max(0, now - Date.now());
}
