import { DEFAULT_LIMITS } from "../cloudevents/admission.ts";
import { isAttributeText } from "../cloudevents/attributes.ts";
import { isMediaType } from "../cloudevents/media-type.ts";
import { utf8Length } from "../encoding/utf8.ts";
import { type CloudEvent } from "../event.ts";
import { type InboundFormat, type Location } from "../signatures/formats.ts";
import { type HeaderOf } from "../signatures/signed-text.ts";
import { TENANT_EXTENSION } from "../tenants/tenant.ts";
import { asFirstAttempt } from "./attempts.ts";
import { readBody, type ValueAt } from "./body.ts";
import { canonicalQuery, keptExtensionsOf, MAX_HEADER_BYTES, parameterOf } from "./kept.ts";
import { eventSourceOf, HASH_PREFIX } from "./name.ts";

/** A request whose signature is valid. */
export interface InboundRequest {
  readonly header: HeaderOf;
  /** As it was sent, without the "?". */
  readonly query?: string;
  readonly body: Uint8Array;
}

/** Returns the first value that a request has at these locations, and that is not empty. */
export type Finder = (among: readonly Location[]) => string | undefined;

/** What an event is made of. */
export interface RequestParts extends Omit<InboundRequest, "query"> {
  readonly find: Finder;
  /** What `keptQueryOf` returns for the request. */
  readonly keptQuery: string;
}

/** What a source adds to its requests. */
export interface InboundSource {
  readonly id: string;
  readonly tenant: string | null;
  readonly inbound: InboundFormat;
  /** Returns the id of a request that has none, if the hash of its body will not do. */
  readonly newId?: (() => string) | undefined;
  /** Whether the hash that replaces a missing id covers the kept query as well as the body. */
  readonly idCoversQuery?: boolean;
  /** False if its locations are from Weir 0.5, which found nothing in an array. */
  readonly readsArrays?: boolean;
  /** Whether it finds the action and the subject of Shopify's Events deliveries. */
  readonly readsShopifyEvents?: boolean;
}

/** Whether a request lacks a usable id or type where its source looks for one. */
export type Missing = Readonly<Record<"id" | "type", boolean>>;

/** Returns the SHA-256 in hex. */
export type Sha256 = (data: string | Uint8Array) => string;

// The settings cannot lower these for sources, or a redelivery could get another id than the first delivery.
const { idBytes, typeBytes, subjectBytes } = DEFAULT_LIMITS;

/**
 * Returns the event that a request becomes. The event is valid whatever the request has:
 * an id that cannot be an attribute is replaced by its hash, such a type by "unknown", and anything else is left out.
 */
export function readRequest(
  { id: sourceId, tenant, inbound, newId, idCoversQuery, readsShopifyEvents }: InboundSource,
  request: RequestParts,
  sha256: Sha256,
): { readonly event: CloudEvent; readonly missing: Missing } {
  const { find } = request;
  const ownType = typeOf(inbound, find);
  const { action, subject: subjectAt } = readsShopifyEvents ? forShopifyTopic(inbound, ownType) : inbound;
  const { typeSeparator, typePrefix = sourceId, defaultType = "unknown" } = inbound;
  const ownId = toId(find(inbound.id), sha256);
  const id =
    ownId ?? newId?.() ?? hashId(request.body, inbound, idCoversQuery ? request.keptQuery : "", sha256);
  const subject = usable(find(subjectAt), subjectBytes);
  const dotted = typeSeparator === undefined ? ownType : ownType?.replaceAll(typeSeparator, ".");
  const type = extend(typePrefix, dotted);
  const contentType = usable(request.header("content-type"), MAX_HEADER_BYTES);

  const extensions = keptExtensionsOf(inbound, request.header, request.keptQuery);
  for (const [header, name] of Object.entries(inbound.headers)) {
    const value = usable(request.header(header), MAX_HEADER_BYTES);
    if (value !== undefined) extensions.push([name, value]);
  }
  // Otherwise all such events of a source would share one partition. Those with new ids do, so that "on, off, on" stays in order.
  if (subject === undefined && (ownId !== undefined || newId === undefined))
    extensions.push(["partitionkey", id]);
  if (tenant !== null) extensions.push([TENANT_EXTENSION, tenant]);

  return {
    event: {
      id,
      source: eventSourceOf(sourceId),
      type:
        type === undefined
          ? `${typePrefix}.${defaultType}`
          : (extend(type, action && find([action])) ?? type),
      subject,
      time: undefined,
      datacontenttype: contentType !== undefined && isMediaType(contentType) ? contentType : undefined,
      dataschema: undefined,
      extensions: new Map(extensions.toSorted(([a], [b]) => (a < b ? -1 : 1))),
      data: { bytes: request.body, protoType: undefined },
    },
    missing: {
      id: ownId === undefined && inbound.id.length > 0,
      type: type === undefined && inbound.type.length > 0,
    },
  };
}

const MAX_DELIVERY_ID_LENGTH = 128;

/** The provider's id of a request, as short printable ASCII, or "". The body may be empty, or only the start of one. */
export function deliveryIdOf(inbound: InboundFormat, request: InboundRequest): string {
  const id = createFinder(request)(inbound.id) ?? "";
  // A slice would keep the whole header or body in memory.
  return id
    .slice(0, MAX_DELIVERY_ID_LENGTH)
    .replaceAll(/[^ -~]/g, "?")
    .split("")
    .join("");
}

/** Looks up a request's headers, whose names must be in lower case. Of a repeated header, the last counts. */
export function headersIn(
  all: Iterable<readonly [string, string]>,
  { headerAlias }: InboundFormat,
): HeaderOf {
  const headers = new Map(all);
  return (given) => {
    const name = given.toLowerCase();
    return headers.get(name) ?? (headerAlias && headers.get(name.replace(...headerAlias)));
  };
}

/** Creates a finder, which parses the body at most once. */
export function createFinder({ header, query = "", body }: InboundRequest, readsArrays = true): Finder {
  let valueAt: ValueAt | undefined;
  return (among) => {
    for (const location of among) {
      const name = location.slice(location.indexOf(":") + 1);
      const value = location.startsWith("body:")
        ? (valueAt ??= readBody(body, header("content-type"), readsArrays))(name)
        : location.startsWith("header:")
          ? header(name)
          : parameterOf(query, name);
      if (value) return value;
    }
    return undefined;
  };
}

function typeOf({ type, otherType }: InboundFormat, find: Finder): string | undefined {
  const other = otherType && find([otherType.at]);
  return find(type) ?? (other && otherType.prefix + other);
}

/** An Events delivery has a resource as its topic, such as "Product", where a classic webhook has "products/update". */
function forShopifyTopic(inbound: InboundFormat, topic = ""): InboundFormat {
  if (!/^[A-Z]\w*$/.test(topic)) return inbound;
  const id = `${topic[0]!.toLowerCase()}${topic.slice(1)}Id`;
  return { ...inbound, action: "body:action", subject: [...inbound.subject, `body:query_variables.${id}`] };
}

function hashId(body: Uint8Array, { attemptCounter }: InboundFormat, query: string, sha256: Sha256): string {
  const ofBody = sha256(attemptCounter === undefined ? body : asFirstAttempt(body, attemptCounter));
  return `${HASH_PREFIX}${query === "" ? ofBody : sha256(ofBody + canonicalQuery(query))}`;
}

function toId(own: string | undefined, sha256: Sha256): string | undefined {
  // U+FFFD replaces bytes that are not UTF-8, so different ids can turn into the same text with it.
  if (own === undefined || own.includes("\ufffd")) return undefined;
  // JSON keeps unpaired surrogates apart, and UTF-8 would not.
  return usable(own, idBytes) ?? HASH_PREFIX + sha256(JSON.stringify(own));
}

function extend(type: string, part: string | undefined): string | undefined {
  return part === undefined ? undefined : usable(`${type}.${part}`, typeBytes);
}

function usable(text: string | undefined, maxBytes: number): string | undefined {
  return text && utf8Length(text) <= maxBytes && isAttributeText(text) ? text : undefined;
}
