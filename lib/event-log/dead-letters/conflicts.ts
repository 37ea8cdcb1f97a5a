import { createHash } from "node:crypto";

import { DEFAULT_LIMITS } from "#core/cloudevents/admission.ts";
import { encodeKafkaBinary, isEventHeader, type RecordHeader } from "#core/cloudevents/kafka-binary.ts";
import { type DeadLetter } from "#core/dead-letters/dead-letter.ts";
import { encodeUtf8 } from "#core/encoding/utf8.ts";
import { formatEventName } from "#core/event-name.ts";
import { type CloudEvent, type StoredEvent } from "#core/event.ts";
import {
  DERIVED_KEY,
  IDEMPOTENCY_KEY_EXTENSION,
  idempotencyKeyOf,
  MAX_IDEMPOTENCY_KEY_BYTES,
} from "#core/idempotency-key.ts";
import { canonicalKeptOf } from "#core/sources/kept.ts";
import { isFromSource, SOURCE_PREFIX } from "#core/sources/name.ts";
import { haveSamePayload, isConflict, statedAttributesOf } from "#core/store/conflict.ts";
import { TENANT_EXTENSION } from "#core/tenants/tenant.ts";

import { decodeRecord } from "../record.ts";

const HASH_DIGITS = 16;

/** Returns the stored event that has the idempotency key of each event, in order; undefined where the key is free. */
export type FindKeyOwners = (events: readonly StoredEvent[]) => Promise<readonly (StoredEvent | undefined)[]>;

/**
 * Returns a conflict with the id of its replay, which is the old one with a hash of the content. So copies of one conflict repeat
 * each other, and different ones do not. The list of erased events keeps these ids, so the derivation must not change.
 */
export function withNewId(
  conflict: StoredEvent,
  { idCoversKept }: Pick<DeadLetter, "idCoversKept">,
): StoredEvent {
  const { event } = conflict;
  const { data, time, datacontenttype, dataschema } = event;
  const more = [time?.nanos, datacontenttype, dataschema, data?.protoType, comparedExtensions(conflict)];
  const kept = idCoversKept && isFromSource(conflict) ? canonicalKeptOf(event) : "";
  if (kept !== "") more.push(kept);
  return { ...conflict, event: { ...event, id: derive(event.id, DEFAULT_LIMITS.idBytes, event, more) } };
}

/** The name of the event that the replay of a conflict publishes. Undefined if its record cannot be decoded. */
export function replayNameOf(conflict: DeadLetter): string | undefined {
  const decoded = decodeRecord({ ...conflict, ...conflict.position });
  if (!decoded.ok) return undefined;
  const { source, id } = withNewId(decoded.value, conflict).event;
  return formatEventName(source, id);
}

/**
 * Returns a dead letter with the record that its replay publishes. Only that of a conflict changes: it carries the event with
 * its new identity, and keeps the record's key and Weir's headers, such as the principal.
 *
 * @param indexed its row, whose reason is the one that the operator sees and selects.
 */
export async function asReplayed(
  letter: DeadLetter,
  indexed: { readonly reason: string },
  findOwners: FindKeyOwners,
): Promise<DeadLetter> {
  const decoded = indexed.reason === "CONFLICT" ? decodeRecord({ ...letter, ...letter.position }) : undefined;
  if (!decoded?.ok) return letter;
  const { event } = await withUsableKey(withNewId(decoded.value, letter), findOwners);
  const { headers, value } = encodeKafkaBinary(event);
  const ofEvent = headers.map(([name, text]): RecordHeader => [name, encodeUtf8(text)]);
  return {
    ...letter,
    value,
    headers: [...ofEvent, ...letter.headers.filter(([name]) => !isEventHeader(name))],
  };
}

/**
 * The idempotency key stays, so that the replay and the producer's own retry are one event. It is replaced if an event with
 * other content has it, or if an earlier replay of this content has had it replaced.
 */
async function withUsableKey(replay: StoredEvent, findOwners: FindKeyOwners): Promise<StoredEvent> {
  const { event } = replay;
  const key = idempotencyKeyOf(event);
  if (key === undefined) return replay;
  const candidates = newKeysOf(replay, key).map((each) => withKey(replay, each));
  const [owner, ...earlierReplays] = await findOwners([replay, ...candidates]);
  const repeated = candidates.find((_, at) => isReplayOf(earlierReplays[at], event, key));
  if (repeated !== undefined) return repeated;
  const isTaken = owner !== undefined && isConflict(owner, replay, haveSamePayload(owner.event, event));
  return isTaken ? candidates[0]! : replay;
}

/**
 * The keys that a replay of this content may be stored under, with the key for a new replay first. Conflicts with a derived key
 * may differ only in their attributes, so their new keys cover those. The replays that 0.13.0 stored have keys that do not.
 * Conflicts with a copied key may even differ only in their time.
 */
function newKeysOf({ event, hasCopiedKey }: StoredEvent, key: string): readonly string[] {
  if (hasCopiedKey) {
    const { seconds, nanos } = event.time ?? {};
    return [derive(key, MAX_IDEMPOTENCY_KEY_BYTES, event, [statedAttributesOf(event), seconds, nanos])];
  }
  const ofPayload = derive(key, MAX_IDEMPOTENCY_KEY_BYTES, event, []);
  if (!DERIVED_KEY.test(key)) return [ofPayload];
  return [derive(key, MAX_IDEMPOTENCY_KEY_BYTES, event, [statedAttributesOf(event)]), ofPayload];
}

/** Whether the owner of one of {@link newKeysOf} is a replay of this event. An erased one has nothing left to compare. */
function isReplayOf(owner: StoredEvent | undefined, event: CloudEvent, key: string): boolean {
  if (owner === undefined) return false;
  if (!DERIVED_KEY.test(key) || owner.eraseTime !== undefined) return true;
  return statedAttributesOf(owner.event) === statedAttributesOf(event);
}

function withKey(stored: StoredEvent, key: string): StoredEvent {
  const extensions = new Map(stored.event.extensions).set(IDEMPOTENCY_KEY_EXTENSION, key);
  return { ...stored, event: { ...stored.event, extensions } };
}

/** Appends a hash of the type, subject, payload and `more` to an id or key. */
function derive(
  old: string,
  maxBytes: number,
  { type, subject, data }: CloudEvent,
  more: readonly unknown[],
): string {
  const hash = createHash("sha256")
    .update(JSON.stringify([old, type, subject, data?.bytes.length, ...more]))
    .update(data?.bytes ?? "");
  const suffix = `-conflict-${hash.digest("hex").slice(0, HASH_DIGITS)}`;
  return prefixOf(old, maxBytes - suffix.length) + suffix;
}

function comparedExtensions({ event, principal }: StoredEvent): readonly (readonly [string, string])[] {
  const isCompared = (name: string): boolean =>
    principal.startsWith(SOURCE_PREFIX)
      ? name === TENANT_EXTENSION
      : name !== "traceparent" && name !== "tracestate";
  return [...event.extensions].filter(([name]) => isCompared(name)).toSorted(([a], [b]) => (a < b ? -1 : 1));
}

/** The longest start of a text that has whole characters and fits in `maxBytes` of UTF-8. */
function prefixOf(text: string, maxBytes: number): string {
  return text.slice(0, new TextEncoder().encodeInto(text, new Uint8Array(maxBytes)).read);
}
