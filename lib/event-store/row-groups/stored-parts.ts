import { createParameters, type Parameters } from "#postgres/db/encoding/parameters.ts";
import { type Database } from "#postgres/db/pool.ts";
import { read } from "#postgres/db/read.ts";

import { type GroupHeader } from "./cache.ts";
import { decompressIf } from "./compression.ts";
import { type ColumnName, type Part } from "./group.ts";
import { isListName, isPayloadName, OTHER_LISTS, OTHER_PATHS } from "./payloads/names.ts";

/** The parts to read of some groups. Times take more memory than most parts, so only the groups in `timed` get them. */
export interface WantedParts {
  readonly ids: readonly string[];
  readonly timed: readonly string[];
  readonly parts: readonly Part[];
}

/** Some parts of a group, in the format of events.row_group. */
export interface SerializedGroup extends GroupHeader {
  /** Undefined unless they were asked for. */
  readonly times: Buffer | undefined;
  /** A part is undefined if the group does not store it. */
  readonly parts: ReadonlyMap<Part, Buffer | undefined>;
}

const STORED: Readonly<Record<string, string>> = {
  type: "types",
  source: "sources",
  subject: "subjects",
  severity: "severities",
  tags: "tags",
};

/** The column of events.row_group that stores an attribute. All extensions share one. */
function storedIn(name: ColumnName): string {
  return STORED[name] ?? "extension_values";
}

// A group stores all its terms in one byte string, and all its payload columns in another. Two arrays say where each is:
//
//   payload_names     a      b
//   payload_ends      40     100      so a has the bytes 1 to 40 of payload_columns, and b has the bytes 41 to 100
//
// The list columns have three such fields of their own. Likewise, `terms` and `term_ends` divide term_events, but those ends count row indexes of two bytes each.

/** SQL: the stored bytes of one part of a group, or null if the group does not store that part. */
function selectPart(part: Part, { bind }: Parameters): string {
  // If a term is not in `terms`, no event has it, but only if the group kept even the terms of a single event.
  if (typeof part === "number")
    return `(select case
        when slot is not null then substring(term_events
          from 2 * coalesce(term_ends[slot - 1], 0) + 1 for 2 * (term_ends[slot] - coalesce(term_ends[slot - 1], 0)))
        when least_events = 1 then ''::bytea
      end
      from array_position(terms, ${bind(part, "int4")}) as slot)`;
  if (isPayloadName(part)) return selectColumn("payload", bind(part, "text"), `'${OTHER_PATHS}'`);
  if (isListName(part)) return selectColumn("list", bind(part, "text"), `'${OTHER_LISTS}'`);
  if (!part.startsWith("ext.")) return storedIn(part);
  return `extension_values[array_position(extensions, ${bind(part.slice("ext.".length), "text")})]`;
}

/** SQL: the bytes of a payload or list column, or else those of the column that stands in for it. Both names are SQL. */
function selectColumn(kind: "payload" | "list", name: string, standIn: string): string {
  const start = `coalesce(${kind}_ends[slot - 1], 0)`;
  return `(select substring(${kind}_columns from ${start} + 1 for ${kind}_ends[slot] - ${start})
      from coalesce(array_position(${kind}_names, ${name}), array_position(${kind}_names, ${standIn})) as slot)`;
}

interface Row extends Pick<GroupHeader, "id" | "events" | "first" | "last"> {
  readonly day: string;
  readonly is_compressed: boolean;
  readonly times: Buffer | null;
  readonly [part: `c${number}`]: Buffer | null;
}

/** Reads parts of groups with one statement. It skips the groups that are gone. */
export async function readStoredParts(
  db: Database,
  { ids, timed, parts }: WantedParts,
  signal: AbortSignal | undefined,
): Promise<readonly SerializedGroup[]> {
  if (ids.length === 0) return [];
  const parameters = createParameters();
  const { bind } = parameters;
  const columns = parts.map((part, index) => `, ${selectPart(part, parameters)} as c${index}`).join("");
  const text = `select id, (extract(epoch from day) * 1000000)::numeric(24, 0) as day, events, is_compressed,
      (extract(epoch from first_time - day) * 1000000)::float8 as first, (extract(epoch from last_time - day) * 1000000)::float8 as last,
      case when id = any(${bind(timed, "uuid[]")}) then times end as times${columns}
    from events.row_group where id = any(${bind(ids, "uuid[]")})`;
  const rows = await read<Row>(db, parameters.statement(text), signal);
  return rows.map((row) => ({
    id: row.id,
    events: row.events,
    day: BigInt(row.day),
    first: row.first,
    last: row.last,
    isTemporary: false,
    times: row.times ?? undefined,
    parts: new Map(parts.map((part, index) => [part, partOf(row, index)])),
  }));
}

function partOf(row: Row, index: number): Buffer | undefined {
  const stored = row[`c${index}`] ?? undefined;
  return stored && decompressIf(row.is_compressed, stored);
}
