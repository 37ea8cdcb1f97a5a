import { type Cluster } from "./cluster.ts";
import { type Source } from "./document.ts";
import { type Failure, toError } from "./errors.ts";

/** Where a document is. */
export interface Address {
  readonly index: string;
  readonly id: string;
}

/** The version of a document. A write that names it fails if the document has changed since. */
export interface Version {
  readonly _seq_no: number;
  readonly _primary_term: number;
}

/** A document that was found. */
export interface Found extends Version {
  readonly _source: Source;
}

/** Options for {@link getDocuments}. */
export interface GetOptions {
  readonly signal?: AbortSignal | undefined;
  readonly withoutPayload?: boolean;
}

type Result = (Found & { readonly found: true }) | { readonly found?: false; readonly error?: Failure };

/**
 * Reads documents from the primary shards, whether or not the index was refreshed. Undefined means that a document does
 * not exist.
 *
 * @throws StoreUnavailableError if any of them could not be read.
 */
export async function getDocuments(
  cluster: Cluster,
  addresses: readonly Address[],
  { signal, withoutPayload }: GetOptions = {},
): Promise<readonly (Found | undefined)[]> {
  if (addresses.length === 0) return [];
  const body = { docs: addresses.map(({ index, id }) => ({ _index: index, _id: id })) };
  const { docs } = await cluster.request<{ docs: readonly Result[] }>(
    {
      method: "POST",
      path: "/_mget",
      query: { preference: "_primary", _source: withoutPayload ? "attributes" : true },
      body,
    },
    signal,
  );
  return docs.map((result) => {
    if (result.found === undefined) throw toError(503, result.error);
    return result.found ? result : undefined;
  });
}
