import { type Filter } from "#core/filter/tree.ts";
import { attributeTerms } from "#core/search/terms.ts";

import { isStorable } from "../../filter/values.ts";
import { type Parameters } from "../../db/parameters.ts";
import { type TimeRange } from "./time-range.ts";
import { type RequiredTerms } from "./required-terms.ts";

// Beside the terms of an event, event_terms_idx has the blocks of time that it is of (events.blocks_of, migration 0032). By them it finds what has
// a term in a stretch of time, and not all that a month has.

/** Blocks of one length. */
export interface BlockKind {
  /** In milliseconds; each begins at a multiple of it. */
  readonly length: number;
  /** What tells their keys from those of other kinds. */
  readonly keyOffset: number;
  /** Of blocks that are parted by the hash of an attribute: into how many, and the value that is asked for. */
  readonly shard?: {
    readonly attribute: "type" | "source" | "subject";
    readonly of: number;
    readonly value: string;
  };
}

/** In milliseconds. */
export const DAY = 86_400_000;
const UNSHARDED: readonly BlockKind[] = [DAY, DAY / 8, 600_000, 30_000].map((length, keyOffset) => ({
  length,
  mark: keyOffset,
}));
/** Those with the fewest events in a shard first, as a rule. */
const SHARDED = [
  { attribute: "source", mark: 2_048, of: 1_024 },
  { attribute: "subject", mark: 3_072, of: 64 },
  { attribute: "type", mark: 1_024, of: 1_024 },
] as const;

/** The kinds of blocks by which all events are found that a filter matches. */
export function blockKinds(filter: Filter | undefined): readonly BlockKind[] {
  for (const { attribute, mark: keyOffset, of } of SHARDED) {
    const value = requiredValue(filter, attribute);
    if (value !== undefined)
      return [...UNSHARDED, { length: DAY, keyOffset, shard: { attribute, of, value } }];
  }
  return UNSHARDED;
}

/** The value of an attribute that all events have which a filter matches; undefined where it may be several. */
export function requiredValue(filter: Filter | undefined, attribute: string): string | undefined {
  if (filter?.kind === "and")
    return filter.of.map((each) => requiredValue(each, attribute)).find((value) => value !== undefined);
  if (filter?.kind !== "compare" || filter.op !== "=") return undefined;
  const { field, value } = filter;
  const isNamed = field.kind === "string" && field.name === attribute;
  return isNamed && value.kind === "string" && isStorable(value.text) ? value.text : undefined;
}

/**
 * What the index has to be asked for beside blocks. The shard of a type or source says nearly all that its term says, and to go through both lists takes twice
 * as long: 5.5 ms instead of 2.9 for a frequent type of a rare tenant.
 */
export function withoutShardTerm(kinds: readonly BlockKind[], required: RequiredTerms): RequiredTerms {
  const { shard } = kinds[0]!;
  const isSelective =
    shard !== undefined && shard.attribute !== "subject" && kinds.every((each) => each.shard === shard);
  if (!isSelective || required.kind !== "terms") return required;
  const [shardTerm] = attributeTerms(shard.attribute, shard.value);
  const all = required.all.filter((term) => term !== shardTerm);
  return all.length === 0 ? required : { kind: "terms", all };
}

/** The whole blocks that a stretch of time is of. */
export function wholeBlocks({ from, before }: TimeRange, { length }: Pick<BlockKind, "length">): TimeRange {
  return { from: Math.floor(from / length) * length, before: Math.ceil(before / length) * length };
}

/** The whole days, UTC, that a stretch of time is of. */
export function wholeDays(range: TimeRange): TimeRange {
  return wholeBlocks(range, { length: DAY });
}

const ORIGIN = Date.UTC(2000, 0, 1);
const keyOf = (millis: number): number => (millis / 1_000) * 4_096;

/** SQL: by its name each array that {@link JOIN_KEYS} needs as a column, with an element for each of some finite stretches. */
export function bindBlocks(
  ranges: readonly (TimeRange & { readonly blocks: BlockKind })[],
  { bind }: Parameters,
): Readonly<Record<string, string>> {
  const all = ranges.map((each) => ({ ...wholeBlocks(each, each.blocks), ...each.blocks }));
  const column = (type: string, valueOf: (each: TimeRange & BlockKind) => unknown): string =>
    bind(all.map(valueOf), `${type}[]`);
  return {
    first_key: column("int8", ({ from, keyOffset }) => keyOf(from - ORIGIN) + keyOffset),
    end_key: column("int8", ({ before }) => keyOf(before - ORIGIN)),
    key_step: column("int8", ({ length }) => keyOf(length)),
    shard_value: column("text", ({ shard }) => shard?.value ?? ""),
    shards: column("int4", ({ shard }) => shard?.of ?? 1),
  };
}

/**
 * SQL for behind the columns of {@link bindBlocks}: the keys of these blocks. They must not be a subquery of {@link IN_BLOCKS}: where a plan has one month
 * alone, PostgreSQL 18.4 evaluates that once, and looks into the blocks of the first stretch for all (test/postgres/search/time-blocks.test.ts).
 */
export const JOIN_KEYS =
  "cross join lateral (select array_agg(key) as keys from generate_series(first_key + (hashtext(shard_value) & (shards - 1)), end_key - 1, key_step) as key) as blocks";

/** SQL: whether an event is of the blocks that {@link JOIN_KEYS} names. */
export const IN_BLOCKS = "events.blocks_of(occurred_at, type, source, subject) && keys";
