import { create } from "@bufbuild/protobuf";
import { Code, type ConnectError } from "@connectrpc/connect";
import { formatEventTypeName } from "#core/event-types/name.ts";
import { compareStrings } from "#core/filter/strings.ts";
import { type EventSearch } from "#core/store/search.ts";
import { quote } from "#core/violations.ts";
import { ALL_EVENTS, type FullVisibility } from "#core/tenants/visibility.ts";
import { DAY_MS } from "#core/time-units.ts";
import { type EventType, EventTypeSchema } from "#gen/weir/v1/event_type_pb.ts";
import { type Database } from "#postgres/db/pool.ts";
import {
  findDescription,
  findDescriptions,
  listDescribedTypes,
  type TypeDescription,
} from "#postgres/event-types/descriptions.ts";
import { toConnectError } from "../rpc/errors.ts";

/** The two halves of the catalogue: descriptions, and the types in stored events. */
export interface Catalogue {
  readonly database: Database;
  readonly store: EventSearch;
}

/** Selects a page of the catalogue. */
export interface CataloguePage {
  readonly after: string;
  readonly containing: string;
  readonly size: number;
  readonly describedOnly: boolean;
}

const RECENT_DAYS = 7;
/** A page ends before its descriptions, schemas and examples exceed this. gRPC clients accept 4 MiB by default. */
const MAX_PAGE_BYTES = 3 * 1024 * 1024;

/** Returns a page of types in byte order, and whether more follow. A tenant gets the public ones, without counts. */
export async function listTypes(
  { database, store }: Catalogue,
  { after, containing, size, describedOnly }: CataloguePage,
  visibility: FullVisibility,
  signal: AbortSignal,
): Promise<{ readonly eventTypes: EventType[]; readonly hasMore: boolean }> {
  const range = { after, containing, limit: size + 1 };
  const described = await listDescribedTypes(
    database,
    { ...range, publicOnly: visibility.tenant !== undefined },
    signal,
  );
  const bytesOf = new Map(described.map(({ type, bytes }) => [type, bytes]));
  const among = describedOnly ? [...bytesOf.keys()] : undefined;
  const counts =
    visibility.tenant === undefined
      ? await store.listTypes({ ...range, visibility, among, since: recentStart() }, signal)
      : new Map<string, number>();
  const all = [...new Set([...bytesOf.keys(), ...counts.keys()])].toSorted(compareStrings);
  let bytes = 0;
  const types = all.slice(0, size).filter((type) => (bytes += bytesOf.get(type) ?? 0) <= MAX_PAGE_BYTES);
  const descriptions = new Map(
    (await findDescriptions(database, types, signal)).map((row) => [row.type, row]),
  );
  return {
    eventTypes: types.map((type) => toMessage(descriptions.get(type) ?? undescribed(type), counts.get(type))),
    hasMore: all.length > types.length,
  };
}

/** Returns a type's description, which is blank if it has none, and its recent count if it has stored events. */
export async function lookUpType(
  { database, store }: Catalogue,
  type: string,
  signal: AbortSignal,
): Promise<{ readonly description: TypeDescription; readonly count: number | undefined }> {
  const query = {
    visibility: ALL_EVENTS,
    after: "",
    containing: "",
    among: [type],
    limit: 1,
    since: recentStart(),
  };
  return {
    description: (await findDescription(database, type, signal)) ?? undescribed(type),
    count: (await store.listTypes(query, signal)).get(type),
  };
}

/** Returns a type that is stored or described, or throws EVENT_TYPE_NOT_FOUND. */
export async function getType(catalogue: Catalogue, type: string, signal: AbortSignal): Promise<EventType> {
  const { description, count } = await lookUpType(catalogue, type, signal);
  if (description.etag === "" && count === undefined)
    throw notFound(type, "is not described, and no stored event has it");
  return toMessage(description, count);
}

/** Returns a public type without its count. Any other throws the same EVENT_TYPE_NOT_FOUND, whether or not it exists. */
export async function getPublicType(
  { database }: Catalogue,
  type: string,
  signal: AbortSignal,
): Promise<EventType> {
  const description = await findDescription(database, type, signal);
  if (description?.public !== true) throw notFound(type, "was not found");
  return toMessage(description);
}

/** Converts a description and a recent count to the API's message. */
export function toMessage(description: TypeDescription, count: number = 0): EventType {
  const name = formatEventTypeName(description.type);
  return create(EventTypeSchema, { ...description, name, recentCount: BigInt(count) });
}

function undescribed(type: string): TypeDescription {
  return { type, description: "", schema: "", example: "", public: false, deprecated: false, etag: "" };
}

function recentStart(): bigint {
  return BigInt((Math.floor(Date.now() / DAY_MS) - RECENT_DAYS) * DAY_MS) * 1_000n;
}

function notFound(type: string, why: string): ConnectError {
  const message = `The type ${quote(type)} ${why}. List the types to see their names.`;
  return toConnectError({ code: Code.NotFound, reason: "EVENT_TYPE_NOT_FOUND", message });
}
