import { type Cluster } from "./cluster.ts";
import { type Document, encodeDocument } from "./document.ts";
import { ClusterUnavailableError, type Failure, toError } from "./errors.ts";
import { type Address, type Version } from "./get.ts";

/** A document to write. */
export interface Write extends Address {
  readonly document: Document;
  /** The version to replace. Without it, the document must not exist. */
  readonly replaces?: Version;
}

interface Item {
  readonly status: number;
  readonly error?: Failure;
  readonly _shards?: { readonly total: number; readonly successful: number };
}

/** Limits a request, unless one document is larger. The smallest Amazon domains accept 10 MiB. */
const MAX_REQUEST_CHARS = 3 * 1024 * 1024;

const QUERY = { timeout: "10s", filter_path: "items.*.status,items.*.error,items.*._shards" };

/**
 * Writes documents, and returns for each whether it was written. False means that another version exists. A written
 * document is on two nodes, unless its index has no replicas.
 *
 * @throws if any document failed for another reason. The others may have been written.
 */
export async function writeDocuments(
  cluster: Cluster,
  writes: readonly Write[],
  { requireAlias = true }: { readonly requireAlias?: boolean } = {},
): Promise<readonly boolean[]> {
  const results: boolean[] = [];
  let lines = "";
  for (const [position, write] of writes.entries()) {
    lines += `${JSON.stringify(actionOf(write))}\n${encodeDocument(write.document)}\n`;
    if (lines.length < MAX_REQUEST_CHARS && position < writes.length - 1) continue;
    const { items } = await cluster.request<{ items: readonly Readonly<Record<string, Item>>[] }>({
      method: "POST",
      path: "/_bulk",
      query: { ...QUERY, require_alias: requireAlias },
      lines,
    });
    for (const item of items) results.push(isWritten(Object.values(item)[0]!));
    lines = "";
  }
  return results;
}

function actionOf({ index, id, replaces }: Write): object {
  const target = { _index: index, _id: id };
  return replaces === undefined
    ? { create: target }
    : { index: { ...target, if_seq_no: replaces._seq_no, if_primary_term: replaces._primary_term } };
}

function isWritten({ status, error, _shards: copies }: Item): boolean {
  if (status === 409) return false;
  if (copies === undefined) throw toError(status, error);
  // `wait_for_active_shards` is checked only before the write, and a replica can fail during it.
  if (copies.successful < Math.min(2, copies.total))
    throw new ClusterUnavailableError(
      "OpenSearch wrote an event to only one node, because a replica is unavailable.",
    );
  return true;
}
