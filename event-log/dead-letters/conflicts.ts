import { createHash } from "node:crypto";

import { DEFAULT_LIMITS } from "#core/cloudevents/admission.ts";
import { encodeKafkaBinary, isEventHeader, type KafkaHeader } from "#core/cloudevents/kafka-binary.ts";
import { type DeadLetter } from "#core/dead-letters/dead-letter.ts";
import { encodeUtf8 } from "#core/encoding/utf8.ts";
import { type StoredEvent } from "#core/event.ts";
import {
  IDEMPOTENCY_KEY_EXTENSION,
  idempotencyKeyOf,
  MAX_IDEMPOTENCY_KEY_BYTES,
} from "#core/idempotency-key.ts";
import { SOURCE_PREFIX } from "#core/sources/name.ts";
import { TENANT_EXTENSION } from "#core/tenants/tenant.ts";

import { decodeRecord } from "../record.ts";

const HASH_DIGITS = 16;

/**
 * Returns the event that the replay of a conflict stores. Its id, and its idempotency key if it has one, are the old ones with
 * a hash of the content that makes a conflict by each. So copies of one conflict repeat each other, and different ones do not.
 * The list of erased events keeps these ids, so the derivation must not change.
 */
export function withNewIdentity(conflict: StoredEvent): StoredEvent {
  const { event } = conflict;
  const { type, subject, data, time, datacontenttype, dataschema } = event;
  const derive = (old: string, maxBytes: number, content: readonly unknown[]): string => {
    const hash = createHash("sha256").update(
      JSON.stringify([old, type, subject, data?.bytes.length, ...content]),
    );
    const suffix = `-conflict-${hash
      .update(data?.bytes ?? "")
      .digest("hex")
      .slice(0, HASH_DIGITS)}`;
    return prefixOf(old, maxBytes - suffix.length) + suffix;
  };
  const rest = [time?.nanos, datacontenttype, dataschema, data?.protoType, comparedExtensions(conflict)];
  const key = idempotencyKeyOf(event);
  const extensions = new Map(event.extensions);
  if (key !== undefined)
    extensions.set(IDEMPOTENCY_KEY_EXTENSION, derive(key, MAX_IDEMPOTENCY_KEY_BYTES, []));
  return { ...conflict, event: { ...event, id: derive(event.id, DEFAULT_LIMITS.idBytes, rest), extensions } };
}

/**
 * Returns a dead letter with the record that its replay publishes. Only that of a conflict changes: it carries the event with
 * its new identity, and keeps its key and Weir's headers, such as the principal.
 *
 * @param indexed its row, whose reason is the one that the operator sees and selects.
 */
export function asReplayed(letter: DeadLetter, indexed: { readonly reason: string }): DeadLetter {
  const decoded = indexed.reason === "CONFLICT" ? decodeRecord({ ...letter, ...letter.position }) : undefined;
  if (!decoded?.ok) return letter;
  const { headers, value } = encodeKafkaBinary(withNewIdentity(decoded.value).event);
  const ofEvent = headers.map(([name, text]): KafkaHeader => [name, encodeUtf8(text)]);
  return {
    ...letter,
    value,
    headers: [...ofEvent, ...letter.headers.filter(([name]) => !isEventHeader(name))],
  };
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
