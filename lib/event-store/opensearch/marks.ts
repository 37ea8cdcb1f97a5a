import { type Tx } from "#postgres/db/tx.ts";
import { weirCommand } from "#runtime/installation.ts";
import { OperatorError } from "#runtime/service.ts";

import { type IndexRange, listIndices, readCatalog } from "./catalog/indices.ts";
import { type Cluster } from "./cluster.ts";
import { isShortName, parseIndexName } from "./index-ranges.ts";

// Two databases can be given the same prefix by mistake. Each index therefore carries the id of its installation, so that
// one neither reads the other's events nor lets its retention delete them.

/** An index in the cluster that has one of Weir's aliases, which is its `name`. */
export interface ClusterIndex extends IndexRange {
  readonly index: string;
  readonly shards: number;
  /**
   * - own: it has this installation's mark.
   * - unmarked: Weir 0.3 created it, and this database lists it, so it counts as this installation's.
   * - unknown: Weir 0.3 created it, and this database does not list it.
   * - foreign: it has another installation's mark.
   */
  readonly owner: "own" | "unmarked" | "unknown" | "foreign";
}

interface Description {
  readonly aliases?: object;
  readonly mappings?: {
    readonly _meta?: { readonly weir_installation?: string; readonly weir_sources?: string };
  };
  readonly settings: { readonly index: { readonly number_of_shards: string } };
}

const MAX_NAMED = 3;

/** The part of a mapping that marks an index. That of a short index has its pattern too. */
export function markOf(installation: string, { pattern }: Pick<IndexRange, "pattern">): object {
  return { _meta: { weir_installation: installation, weir_sources: pattern ?? undefined } };
}

/** Lists the indices that the cluster has under the prefix, and says whose they are. */
export async function readClusterIndices(
  cluster: Cluster,
  db: Pick<Tx, "query">,
  timeoutMs?: number,
): Promise<readonly ClusterIndex[]> {
  const { indexPrefix } = cluster.config;
  const described = await cluster.request<Record<string, Description>>({
    method: "GET",
    path: `/${indexPrefix}-events-*`,
    query: {
      expand_wildcards: "all",
      filter_path: "*.aliases,*.mappings._meta,*.settings.index.number_of_shards",
    },
    timeoutMs,
  });
  // Afterwards, because an index is listed only once it exists.
  const { installation, names } = await readCatalog(db);
  return Object.entries(described).flatMap(([index, { aliases = {}, mappings, settings }]) =>
    Object.keys(aliases).flatMap((alias): ClusterIndex[] => {
      const range = parseIndexName(indexPrefix, alias);
      if (range === undefined) return [];
      const mark = mappings?._meta?.weir_installation;
      const ifUnmarked = names.includes(alias) ? "unmarked" : "unknown";
      const owner = mark === undefined ? ifUnmarked : mark === installation ? "own" : "foreign";
      // A short index whose mark was overwritten must not pass for a long one. No source is empty.
      const sources = isShortName(alias) && { pattern: mappings?._meta?.weir_sources ?? "" };
      return [{ ...range, ...sources, index, shards: Number(settings.index.number_of_shards), owner }];
    }),
  );
}

/** Whether this installation may list an index, and delete it. */
export function isOwn({ owner }: ClusterIndex): boolean {
  return owner === "own" || owner === "unmarked";
}

/** If any of these indices is not this installation's, what is wrong and what to do. */
export function describeOthers(
  indices: readonly ClusterIndex[],
): { readonly message: string; readonly remedy: string } | undefined {
  const others = indices.filter((each) => !isOwn(each));
  if (others.length === 0) return undefined;
  const whose = others.some(({ owner }) => owner === "foreign") ? "belong" : "may belong";
  return {
    message: `OpenSearch has indices that ${whose} to another installation: ${listNames(others)}.`,
    remedy:
      "Check WEIR_DATABASE_URL. Each installation needs its own WEIR_OPENSEARCH_INDEX_PREFIX. " +
      `If these indices are this one's, stop any other that uses them, and run \`${weirCommand("migrate --take-over")}\`.`,
  };
}

/** @throws OperatorError if any of these indices is not this installation's. */
export function assertOwn(indices: readonly ClusterIndex[]): void {
  const others = describeOthers(indices);
  if (others !== undefined) throw new OperatorError(`${others.message} ${others.remedy}`);
}

/** Gives indices this installation's mark, in place of any other. */
export async function markIndices(
  cluster: Cluster,
  db: Pick<Tx, "query">,
  indices: readonly ClusterIndex[],
): Promise<void> {
  if (indices.length === 0) return;
  const { installation } = await readCatalog(db);
  const listed = new Map((await listIndices(db)).map((index) => [index.name, index]));
  for (const each of indices) {
    const body = markOf(installation, listed.get(each.name) ?? each);
    await cluster.request({ method: "PUT", path: `/${each.index}/_mapping`, body });
  }
}

/** Names the first few indices, for a message. */
export function listNames(indices: readonly Pick<IndexRange, "name">[]): string {
  const names = indices.map(({ name }) => name).toSorted();
  const more = names.length > MAX_NAMED ? ` and ${names.length - MAX_NAMED} more` : "";
  return names.slice(0, MAX_NAMED).join(", ") + more;
}
