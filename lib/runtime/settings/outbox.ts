import { z } from "zod";

import { hasSeveralHosts, isMalformed, ONE_HOST_RULE } from "#core/database-url.ts";
import { isOutboxId } from "#core/outbox/name.ts";

import { duration, flag, integer, listOf, type Schema, text } from "./schemas.ts";
import { defineGroup } from "./setting.ts";

/** An application's database that has an outbox. */
export interface OutboxLocation {
  readonly id: string;
  readonly url: string;
}

const MAX_OUTBOXES = 32;

const location: Schema<OutboxLocation> = text
  .transform((item) => {
    const [, id = "", url = ""] = /^([^=]*)=(.*)$/.exec(item) ?? [];
    return { id: id.trim(), url: url.trim() };
  })
  .refine(
    ({ id, url }) => isOutboxId(id) && /^postgres(ql)?:\/\//.test(url) && !isMalformed(url),
    "must be id=URL pairs separated by commas, such as shop=postgres://relay@db/shop. An id starts with a letter and has up to 63 of a-z 0-9 _ -. Percent-encode a comma in a URL as %2C, and special characters in a password, such as # as %23 and / as %2F",
  );

/** A comma before another outbox, another URL or nothing. Any other comma is inside a URL. */
const SEPARATOR = /,(?=[^,/?&]*(?:=|:\/\/)|\s*(?:,|$))/;

const locations: Schema<readonly OutboxLocation[]> = z
  .string()
  .refine((value) => !value.split(SEPARATOR).some(hasSeveralHosts), `has a URL that ${ONE_HOST_RULE}`)
  .pipe(listOf(location))
  .refine((list) => list.length <= MAX_OUTBOXES, `must name at most ${MAX_OUTBOXES} outboxes`)
  .refine((list) => new Set(list.map(({ id }) => id)).size === list.length, "must not repeat an id");

/** The outboxes, and how they are relayed. Times are in milliseconds. */
export const OUTBOX = defineGroup({
  title: "Outboxes",
  settings: {
    outboxes: {
      name: "WEIR_OUTBOXES",
      schema: locations,
      unit: "list of id=URL",
      secret: true,
      description:
        "The databases to relay events from, such as shop=postgres://…,billing=postgres://…. Give the server and the workers the same value.",
    },
    batchSize: {
      name: "WEIR_OUTBOX_BATCH",
      advanced: true,
      schema: integer(1, 5_000),
      default: "200",
      unit: "entries",
      description: "The maximum number of entries that a relay claims and publishes in one transaction.",
    },
    listen: {
      name: "WEIR_OUTBOX_LISTEN",
      schema: flag,
      default: "true",
      unit: "true or false",
      description:
        "Whether relays use LISTEN to wake up when events are committed. Set it to false behind a transaction pooler.",
    },
    pollMs: {
      name: "WEIR_OUTBOX_POLL",
      advanced: true,
      schema: duration("10ms", "1h"),
      default: "1s",
      unit: "duration",
      description:
        "How long an idle relay waits before it looks for entries without a notification. While notifications work and none arrives, it waits up to five times as long, but at most 5 s.",
    },
    retryDelayMs: {
      name: "WEIR_OUTBOX_RETRY_DELAY",
      advanced: true,
      schema: duration("10ms", "60s"),
      default: "2s",
      unit: "duration",
      description:
        "The delay after the relay fails to publish a batch, or after an entry is rejected. The delay doubles with each further failure (exponential backoff), up to 4 s for a batch and 60 s for an entry.",
    },
    retentionMs: {
      name: "WEIR_OUTBOX_RETENTION",
      schema: duration("1s", "365d"),
      default: "7d",
      unit: "duration",
      description: "How long published entries are kept in an outbox.",
    },
  },
  build: ({ outboxes = [], ...values }) => ({
    ...values,
    outboxes: outboxes.toSorted((a, b) => (a.id < b.id ? -1 : 1)),
  }),
});
