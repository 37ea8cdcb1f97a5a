import { setTimeout as sleep } from "node:timers/promises";

import { weirCommand } from "#runtime/installation.ts";

import { type Cluster } from "./cluster.ts";
import { type Document, encodeDocument } from "./document.ts";
import {
  ClusterUnavailableError,
  type Failure,
  OverloadedError,
  RequestTooLargeError,
  toError,
} from "./errors.ts";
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
const MAX_REQUEST_BYTES = 3 * 1024 * 1024;

/** The longest waits before documents that met overload are sent again. After the last, the write fails. */
const OVERLOAD_WAITS_MS = [100, 200, 400, 800, 1_600];

const QUERY = {
  timeout: "10s",
  require_alias: true,
  filter_path: "items.*.status,items.*.error,items.*._shards",
};

/**
 * Writes documents, and returns for each whether it was written. False means that another version exists. A written
 * document is on two nodes, unless its index has no replicas.
 *
 * @throws if any document failed for another reason. The others may have been written.
 */
export async function writeDocuments(
  cluster: Cluster,
  writes: readonly Write[],
): Promise<readonly boolean[]> {
  const results: boolean[] = [];
  for (const entries of inRequests(writes)) results.push(...(await send(cluster, entries)));
  return results;
}

/** Encodes the writes one request at a time, because a document can be far larger than its event. */
function* inRequests(writes: readonly Write[]): Generator<readonly string[]> {
  let [entries, bytes] = [[] as string[], 0];
  for (const write of writes) {
    const entry = `${JSON.stringify(actionOf(write))}\n${encodeDocument(write.document)}\n`;
    const size = Buffer.byteLength(entry);
    if (entries.length > 0 && bytes + size > MAX_REQUEST_BYTES) {
      yield entries;
      [entries, bytes] = [[], 0];
    }
    entries.push(entry);
    bytes += size;
  }
  if (entries.length > 0) yield entries;
}

/** Halves a request that is too large, and after overload repeats only what was rejected. */
async function send(
  cluster: Cluster,
  entries: readonly string[],
  waitsMs: readonly number[] = OVERLOAD_WAITS_MS,
): Promise<readonly boolean[]> {
  const [waitMs, ...laterMs] = waitsMs;
  const resend = async (rejected: readonly string[]): Promise<readonly boolean[]> => {
    // At random, so that the workers do not all return at once.
    await sleep(waitMs! * (0.5 + Math.random() / 2));
    return send(cluster, rejected, laterMs);
  };
  let items: readonly Item[];
  try {
    items = await post(cluster, entries);
  } catch (error) {
    if (error instanceof OverloadedError && waitMs !== undefined) return resend(entries);
    if (!(error instanceof RequestTooLargeError) || entries.length === 1) throw error;
    const half = Math.ceil(entries.length / 2);
    const first = await send(cluster, entries.slice(0, half), waitsMs);
    return [...first, ...(await send(cluster, entries.slice(half), waitsMs))];
  }
  const results = items.map((item) =>
    item.status === 429 && waitMs !== undefined ? undefined : isWritten(item),
  );
  const rejected = entries.filter((_, at) => results[at] === undefined);
  const resent = (rejected.length === 0 ? [] : await resend(rejected)).values();
  return results.map((result) => result ?? resent.next().value!);
}

async function post(cluster: Cluster, entries: readonly string[]): Promise<readonly Item[]> {
  const { items } = await cluster.request<{ items: readonly Readonly<Record<string, Item>>[] }>({
    method: "POST",
    path: "/_bulk",
    query: QUERY,
    lines: entries.join(""),
  });
  return items.map((item) => Object.values(item)[0]!);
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
  // OpenSearch reports success for a document that an ingest pipeline has dropped.
  if (copies.total === 0)
    throw new ClusterUnavailableError(
      `An ingest pipeline of OpenSearch dropped an event. \`${weirCommand("doctor")}\` names the index, and says how to remove the pipeline.`,
    );
  // `wait_for_active_shards` is checked only before the write, and a replica can fail during it.
  if (copies.successful < Math.min(2, copies.total))
    throw new ClusterUnavailableError(
      "OpenSearch wrote an event to only one node, because a replica is unavailable.",
    );
  return true;
}
