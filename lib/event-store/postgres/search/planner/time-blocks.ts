import { type Filter } from "#core/filter/tree.ts";
import { attributeTerms } from "#core/search/terms.ts";
import { DAY_MS } from "#core/time-units.ts";
import { type Parameters } from "#postgres/db/encoding/parameters.ts";

import { isStorable } from "#postgres/filter/values.ts";
import { type TimeRange } from "../../../time-range.ts";
import { type RequiredTerms } from "./required-terms.ts";

// Besides an event's terms, event_terms_idx holds the time blocks that the event falls in (events.blocks_of, migration
// 0032). A lookup can thus return a term's events for a short time range instead of a whole period.

/** Time blocks of one length. */
export interface BlockKind {
  /** In milliseconds. Each block starts at a multiple of the length. */
  readonly length: number;
  /** Added to each key to distinguish it from the keys of other kinds. */
  readonly keyOffset: number;
  /** For blocks sharded by the hash of an attribute: the number of shards and the value to look up. */
  readonly shard?: {
    readonly attribute: "type" | "source" | "subject";
    readonly of: number;
    readonly value: string;
  };
}

/** In milliseconds. */
const UNSHARDED: readonly BlockKind[] = [DAY_MS, DAY_MS / 8, 600_000, 30_000].map((length, keyOffset) => ({
  length,
  keyOffset,
}));
/** In order of typical shard size, smallest first. */
const SHARDED = [
  { attribute: "source", keyOffset: 2_048, of: 1_024 },
  { attribute: "subject", keyOffset: 3_072, of: 64 },
  { attribute: "type", keyOffset: 1_024, of: 1_024 },
] as const;

/** The block kinds that can find every match of a filter. */
export function blockKinds(filter: Filter | undefined): readonly BlockKind[] {
  for (const { attribute, keyOffset, of } of SHARDED) {
    const value = requiredValue(filter, attribute);
    if (value !== undefined)
      return [...UNSHARDED, { length: DAY_MS, keyOffset, shard: { attribute, of, value } }];
  }
  return UNSHARDED;
}

/** The value that an attribute has in every match; undefined if the filter allows several. */
export function requiredValue(filter: Filter | undefined, attribute: string): string | undefined {
  if (filter?.kind === "and")
    return filter.of.map((each) => requiredValue(each, attribute)).find((value) => value !== undefined);
  if (filter?.kind !== "compare" || filter.op !== "=") return undefined;
  const { field, value } = filter;
  const isNamed = field.kind === "string" && field.name === attribute;
  return isNamed && value.kind === "string" && isStorable(value.text) ? value.text : undefined;
}

/**
 * The terms to look up together with blocks. A type or source shard is nearly as selective as that attribute's term,
 * and reading both posting lists takes twice as long, so the term is dropped.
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

/** Widens a range to whole blocks. */
export function wholeBlocks({ from, before }: TimeRange, { length }: Pick<BlockKind, "length">): TimeRange {
  return { from: Math.floor(from / length) * length, before: Math.ceil(before / length) * length };
}

/** Widens a range to whole UTC days. */
export function wholeDays(range: TimeRange): TimeRange {
  return wholeBlocks(range, { length: DAY_MS });
}

const ORIGIN = Date.UTC(2000, 0, 1);
const keyOf = (millis: number): number => (millis / 1_000) * 4_096;

/**
 * SQL: the arrays that {@link JOIN_KEYS} needs, by column name, with one element per range. The ranges must be finite.
 */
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
 * SQL: a join that computes the block keys from the columns of {@link bindBlocks}. It must not be a subquery of {@link
 * IN_BLOCKS}: in a plan with a single period, PostgreSQL 18.4 evaluates that subquery once and uses the first range's
 * blocks for all ranges (test/event-store/postgres/search/time-blocks.slow.test.ts).
 */
export const JOIN_KEYS =
  "cross join lateral (select array_agg(key) as keys from generate_series(first_key + (hashtext(shard_value) & (shards - 1)), end_key - 1, key_step) as key) as blocks";

/** SQL: whether an event is in one of the blocks of {@link JOIN_KEYS}. */
export const IN_BLOCKS = "events.blocks_of(occurred_at, type, source, subject) && keys";
