import { create } from "@bufbuild/protobuf";
import { PROVIDERS } from "#core/signatures/providers.ts";
import { formatOf, headersOf, readScheme, type Scheme } from "#core/signatures/scheme.ts";
import { checkKeptHeader, readKept } from "#core/sources/kept-lists.ts";
import {
  type AttributeLocations,
  headerOf,
  isNamedProvider,
  locatableOf,
  LOCATED_ATTRIBUTES,
  NO_ID,
} from "#core/sources/locations.ts";
import { isTenantId, TENANT_ID_RULE } from "#core/tenants/tenant.ts";
import { SignatureSchemeSchema } from "#gen/weir/v1/signature_pb.ts";
import { type Source, SourceSchema } from "#gen/weir/v1/source_pb.ts";
import { type SourceSettings } from "#postgres/sources/sources.ts";
import { type RequestFields } from "../rpc/fields/fields.ts";
import { readUpdateMask } from "../rpc/fields/update-mask.ts";
import { checkLabel } from "../tenants/mappers.ts";

/** By their paths in an update mask. */
const FIELDS = {
  description: "description",
  scheme: "scheme",
  tenant: "tenant",
  locations: "locations",
  kept_headers: "keptHeaders",
  kept_query_parameters: "keptQueryParameters",
} as const;
const LOCATION = /^(?:header:[A-Za-z0-9][\w.-]{0,127}|body:(?=.{1,256}$)[^.\p{C}]+(?:\.[^.\p{C}]+)*)$/u;

/** The fields of a Source that a caller sets. */
export type SourceFields = Pick<Source, (typeof FIELDS)[keyof typeof FIELDS]>;

/** Checks a source. The result is meaningful only if no violation was added. */
export function readSettings(source: SourceFields, fields: RequestFields): SourceSettings {
  const { check } = fields.within("source");
  const { description, tenant } = source;
  fields.check("source.description", checkLabel(description));
  const scheme = readScheme(
    source.scheme ?? create(SignatureSchemeSchema),
    fields.within("source.scheme").check,
  );
  if (tenant !== "" && !isTenantId(tenant))
    fields.add("source.tenant", "INVALID_TENANT_ID", `Use ${TENANT_ID_RULE}.`);
  const given = LOCATED_ATTRIBUTES.flatMap((name) => {
    const location = source.locations?.[name];
    if (!location) return [];
    check(`locations.${name}`, checkLocation(location, scheme, name));
    return [[name, location] as const];
  });
  const locations: AttributeLocations = Object.fromEntries(given);
  return { description, scheme, locations, tenant: tenant || null, kept: readKept(source, scheme, check) };
}

/**
 * Checks that a source whose sender Weir does not know gets its ids from the body's hash only by choice, because that drops
 * the second "on" of "on, off, on".
 *
 * @param before the source's settings before an update.
 */
export function checkIdChoice(
  { scheme, locations }: SourceSettings,
  fromBodyHash: boolean,
  fields: RequestFields,
  before?: SourceSettings,
): void {
  if (fromBodyHash && (locations.id !== undefined || !locatableOf(scheme.provider).includes("id")))
    fields.check(
      "id_from_body_hash",
      "The source has other ids, from its provider or from locations.id. Remove this.",
    );
  const beginsToHash =
    locations.id === undefined && (before === undefined || before.locations.id !== undefined);
  if (beginsToHash && !fromBodyHash && !isNamedProvider(scheme.provider))
    fields.check(
      "source.locations.id",
      `Say where a request has the event's id (--id-from), such as "header:X-Event-Id" or "body:id". If it has none, give "${NO_ID}", ` +
        "and each request is an event of its own. To take equal bodies for one event, set id_from_body_hash (--id-from-body-hash).",
    );
}

function checkLocation(
  location: string,
  scheme: Scheme,
  attribute: keyof AttributeLocations,
): string | undefined {
  if (!locatableOf(scheme.provider).includes(attribute))
    return `Weir knows where ${PROVIDERS[scheme.provider].label} has this. Remove it, or choose the custom provider.`;
  const isId = attribute === "id";
  if (isId && location === NO_ID) return undefined;
  if (!LOCATION.test(location)) {
    const orNone = isId ? ` With "${NO_ID}", each request is an event of its own.` : "";
    return `Use "header:NAME", such as "header:X-Event-Id", or "body:PATH", such as "body:data.id".${orNone}`;
  }
  const header = headerOf(location)?.toLowerCase();
  if (header !== undefined && isNamedProvider(scheme.provider)) return checkKeptHeader(header, scheme);
  return headersOf(formatOf(scheme)).some((own) => own.toLowerCase() === header)
    ? "The scheme uses this header, so it is secret or changes with each attempt. Name another."
    : undefined;
}

/** Returns a source with only the fields that a caller sets. */
export function onlySettings(source: SourceFields): Source {
  return create(
    SourceSchema,
    Object.fromEntries(Object.values(FIELDS).map((field) => [field, source[field]])),
  );
}

/** Returns `current` with the fields of `changes` that the mask selects. */
export function applyMask(
  current: SourceFields,
  changes: SourceFields,
  mask: readonly string[],
  fields: RequestFields,
): SourceFields {
  const selects = readUpdateMask(mask, Object.keys(FIELDS), fields);
  const isSet = (value: unknown): boolean => (Array.isArray(value) ? value.length > 0 : Boolean(value));
  const selected = Object.entries(FIELDS).filter(([path, field]) => selects(path, isSet(changes[field])));
  return { ...current, ...Object.fromEntries(selected.map(([, field]) => [field, changes[field]])) };
}
