import { occurredAt } from "#core/event-time.ts";
import { type StoredEvent } from "#core/event.ts";
import { readPayload } from "#core/payload/read.ts";
import { storedSeverityOf } from "#core/search/severity.ts";
import { tagsOf } from "#core/search/tags.ts";
import { type Statement } from "#postgres/db/pipeline.ts";
import { forEachInTurns } from "#runtime/in-turns.ts";

import { type GroupRow, GroupsCollector } from "../../row-groups/collect.ts";
import { encodeInsert } from "../../row-groups/insert.ts";

/** An event as its document has it, and the id of that document's index. */
export interface IndexedEvent {
  readonly stored: StoredEvent;
  readonly index: number;
}

/** Builds the groups of some events, and returns the statements that insert them. */
export async function encodeGroups(
  events: readonly IndexedEvent[],
  extensions: readonly string[],
): Promise<readonly Statement[]> {
  const groups = new GroupsCollector(extensions);
  await forEachInTurns(events, undefined, ({ stored, index }) =>
    groups.add({ index }, toRow(stored, extensions)),
  );
  return Array.fromAsync(groups.finish(), encodeInsert);
}

function toRow(stored: StoredEvent, extensions: readonly string[]): GroupRow {
  const { event, position } = stored;
  const payload = readPayload(event);
  const structured = payload !== undefined && "root" in payload ? payload : undefined;
  return {
    time: occurredAt(stored),
    severity: storedSeverityOf(stored) ?? 0,
    attributes: [event.type, event.source, event.subject ?? null, tagsOf(event).join(",") || null],
    extensions: extensions.map((name) => event.extensions.get(name) ?? null),
    // Words would take several times the space of everything else, and the index has them.
    terms: null,
    partition: position.partition,
    offset: Number(position.offset),
    isErased: stored.eraseTime !== undefined,
    json: structured?.json ?? null,
    parsed: structured?.root,
    size: event.data?.bytes.byteLength ?? 0,
  };
}
