import { hash } from "node:crypto";

import { type CloudEvent } from "#core/event.ts";
import { partitionKey } from "#core/partition-key.ts";

/** The value of `event_hash` for an event's name, as 32 hex digits. */
export function eventHash({ source, id }: Pick<CloudEvent, "source" | "id">): string {
  return digest(source, id);
}

/** SQL: {@link eventHash} of the columns `source` and `id`, as a uuid. */
export const EVENT_HASH_SQL =
  "encode(substr(sha256(convert_to(source, 'UTF8') || decode('00', 'hex') || convert_to(id, 'UTF8')), 1, 16), 'hex')::uuid";

/** The value of `order_key`. A collision only makes two keys wait for each other. */
export function orderKey(event: CloudEvent): bigint {
  return hash("sha256", partitionKey(event), "buffer").readBigInt64BE();
}

/** The value of `coalesce_key`; undefined for an event without a subject. */
export function coalesceKey({ source, subject }: CloudEvent): string | undefined {
  return subject === undefined ? undefined : digest(source, subject);
}

/** The value of `group_key` for an event that lacks the field. */
export const NO_GROUP = 0n;

/** The value of `group_key`, which is positive for every group. A collision only makes two groups share their turns. */
export function groupKey(group: string | undefined): bigint {
  return group === undefined ? NO_GROUP : (hash("sha256", group, "buffer").readBigUInt64BE() >> 1n) | 1n;
}

function digest(source: string, name: string): string {
  return hash("sha256", `${source}\0${name}`, "hex").slice(0, 32);
}
