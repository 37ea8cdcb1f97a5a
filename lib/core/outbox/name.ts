import { type Result } from "../reason.ts";
import { reject } from "../violations.ts";

const ID = "[a-z][a-z0-9_-]{0,62}";
const OUTBOX_ID = new RegExp(`^${ID}$`);
const OUTBOX_NAME = new RegExp(`^outboxes/(${ID})$`);
const ENTRY_NAME = new RegExp(`^outboxes/(${ID})/entries/([1-9]\\d{0,17})$`);

/** Identifies one entry of an outbox. */
export interface EntryIdentity {
  readonly outbox: string;
  readonly seq: bigint;
}

/** Whether the text is a valid outbox id: a lower-case letter, then up to 62 of a-z, 0-9, "_" and "-". */
export function isOutboxId(text: string): boolean {
  return OUTBOX_ID.test(text);
}

/** Formats `outboxes/{id}`. It is also the principal of the events that were relayed from that outbox. */
export function formatOutboxName(id: string): string {
  return `outboxes/${id}`;
}

/** Returns the id in an outbox's name. Rejects with INVALID_NAME on `field`. */
export function parseOutboxName(name: string, field = "name"): Result<string> {
  const id = OUTBOX_NAME.exec(name)?.[1];
  if (id !== undefined) return { ok: true, value: id };
  return reject(
    field,
    "INVALID_NAME",
    "An outbox name must be outboxes/{id}, with an id from WEIR_OUTBOXES.",
  );
}

/** Formats `outboxes/{id}/entries/{sequence}`. */
export function formatEntryName({ outbox, seq }: EntryIdentity): string {
  return `${formatOutboxName(outbox)}/entries/${seq}`;
}

/** Parses an entry's name. Rejects with INVALID_NAME on `field`. */
export function parseEntryName(name: string, field = "name"): Result<EntryIdentity> {
  const [, outbox, seq] = ENTRY_NAME.exec(name) ?? [];
  if (outbox !== undefined && seq !== undefined) return { ok: true, value: { outbox, seq: BigInt(seq) } };
  return reject(field, "INVALID_NAME", "An outbox entry name must be outboxes/{id}/entries/{sequence}.");
}
