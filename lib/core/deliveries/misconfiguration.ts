/** A live worker that has the deliver role. */
export interface DeliveryWorker {
  readonly worker: string;
  /** Its WEIR_SECRET_KEYS lacks a key that some webhook needs. */
  readonly lacksKey: boolean;
  /** How far its clock is ahead of PostgreSQL's, or if negative behind. 0 unless that is enough to matter. */
  readonly clockOffsetMs: number;
}

/** What is wrong with a worker, and what to do about it, both in complete sentences. */
export interface Misconfiguration {
  readonly part: "secret keys" | "clock";
  readonly message: string;
  readonly remedy: string;
}

/** What to do if WEIR_SECRET_KEYS lacks a key. */
export const MISSING_KEY_REMEDY =
  "Give every server and worker the same WEIR_SECRET_KEYS. If a key is lost, delete and recreate the subscriptions that need it.";

/** Says that a worker cannot sign `what`, such as "this webhook". */
export function describeMissingKey(worker: string, what: string): string {
  return `Worker ${worker} cannot sign ${what}, because its WEIR_SECRET_KEYS lacks a key.`;
}

/** Says how a worker's clock differs from PostgreSQL's. */
export function describeClock(worker: string, offsetMs: number): string {
  const difference = `${Math.round(Math.abs(offsetMs) / 1_000)} s ${offsetMs > 0 ? "ahead of" : "behind"}`;
  return `The clock of worker ${worker} is ${difference} PostgreSQL's, so receivers may reject its webhooks.`;
}

/** Returns nothing for a worker whose keys and clock are right. */
export function misconfigurationsOf({ worker, lacksKey, clockOffsetMs }: DeliveryWorker): Misconfiguration[] {
  const found: Misconfiguration[] = [];
  if (lacksKey)
    found.push({
      part: "secret keys",
      message: describeMissingKey(worker, "some webhooks"),
      remedy: MISSING_KEY_REMEDY,
    });
  if (clockOffsetMs !== 0)
    found.push({
      part: "clock",
      message: describeClock(worker, clockOffsetMs),
      remedy: "Synchronise both clocks with NTP.",
    });
  return found;
}
