import { floorMicros } from "#core/encoding/timestamp.ts";
import { TENANT_EXTENSION } from "#core/tenants/tenant.ts";
import { DAY_MICROS } from "#core/time-units.ts";

import { type GroupCollector } from "./collector.ts";
import { MAX_EVENTS } from "./columns.ts";
import { type GroupOwner, type NewGroup } from "./insert.ts";
import { collectPayloads, type PayloadRow } from "./payloads/collect.ts";
import { collectTerms } from "./terms.ts";

/** The limit on the payloads that one step reads, unless a single one is larger. Erasures wait for a step. */
export const STEP_BYTES: number = 16 * 1024 * 1024;

/** What a row group keeps of an event. */
export interface GroupRow extends PayloadRow {
  /** In microseconds since 1970. */
  readonly time: bigint;
  /** 0 for none. */
  readonly severity: number;
  /** The type, source, subject and tags. */
  readonly attributes: readonly (string | null)[];
  /** In the order of the collector's names. */
  readonly extensions: readonly (string | null)[];
  /** As `TERMS_TEXT` selects them. With null, the group keeps no terms. */
  readonly terms: string | null;
}

/** The start of a time's UTC day. Both are in microseconds since 1970. */
export function dayOf(time: bigint): bigint {
  return floorMicros(time, DAY_MICROS);
}

/** The extension attributes that get columns. Without the tenant, no query of a tenant could use the groups. */
export function withTenant(extensions: readonly string[]): readonly string[] {
  return [...new Set([...extensions, TENANT_EXTENSION])];
}

/** Builds the groups of some events, for either store. Events share a group only if they have the same day and owner. */
export class GroupsCollector {
  readonly #extensions: readonly string[];
  readonly #groups = new Map<string, GroupCollector<GroupRow, NewGroup>[]>();

  constructor(extensions: readonly string[]) {
    this.#extensions = extensions;
  }

  add(owner: GroupOwner, row: GroupRow): void {
    const day = dayOf(row.time);
    const groups = this.#groups.getOrInsertComputed(`${day} ${owner.shortPart} ${owner.index}`, () => []);
    if (groups.at(-1)?.isFull() ?? true) groups.push(collectGroup(day, owner, this.#extensions));
    groups.at(-1)!.add(row);
  }

  /** Call it once, after the last event. */
  async *finish(): AsyncGenerator<NewGroup> {
    for (const groups of this.#groups.values()) for (const group of groups) yield await group.finish();
  }
}

function collectGroup(
  day: bigint,
  owner: GroupOwner,
  extensionNames: readonly string[],
): GroupCollector<GroupRow, NewGroup> {
  const times: number[] = [];
  const severities: number[] = [];
  const attributes: (string | null)[][] = [[], [], [], []];
  const extensions = extensionNames.map((): (string | null)[] => []);
  const terms = collectTerms();
  const payloads = collectPayloads();
  return {
    add(row) {
      times.push(Number(row.time - day));
      severities.push(row.severity);
      for (const [at, values] of attributes.entries()) values.push(row.attributes[at]!);
      for (const [at, values] of extensions.entries()) values.push(row.extensions[at]!);
      terms.add(row.terms);
      payloads.add(row);
    },
    isFull: () => times.length === MAX_EVENTS || payloads.isFull(),
    finish: async () => ({
      day,
      ...owner,
      times: Float64Array.from(times),
      severities: Uint8Array.from(severities),
      attributes,
      extensions: new Map(extensionNames.map((name, at) => [name, extensions[at]])),
      terms: await terms.finish(),
      ...(await payloads.finish()),
    }),
  };
}
