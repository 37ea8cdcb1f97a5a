import { Option } from "commander";

import { Provider, type Source, type WeirAdminClient } from "../../sdk/admin.ts";
import { splitNames } from "../../lib/frontend/sources/hints.ts";
import { tenantIdIn } from "../../sdk/tenants.ts";
import { type WeirCommand } from "../command/command.ts";
import { choicesOf } from "../command/layout.ts";
import { readSchemeOptions, SCHEME_OPTIONS, type SchemeOptions } from "../signatures/scheme-options.ts";

// The options of `weir sources create` and `update`, and the Source that they stand for.

type Request = Parameters<WeirAdminClient["sources"]["createSource"]>[0];
type SourceInit = Exclude<NonNullable<Request["source"]>, Source>;

/** The parsed options. */
export interface Settings extends SchemeOptions {
  readonly provider?: string;
  readonly description?: string;
  readonly tenant?: string;
  readonly idFrom?: string;
  readonly idFromBodyHash?: true;
  readonly typeFrom?: string;
  readonly subjectFrom?: string;
  readonly keptHeaders?: string;
  readonly keptQueryParameters?: string;
}

/** The options, by the field of a Source that they set. */
const OPTIONS: Readonly<Record<string, readonly Option[]>> = {
  scheme: [
    new Option(
      "--provider <name>",
      "the provider whose signatures to verify; it cannot be changed later. With the provider token, --signature-header and --signature-value say where the token is",
    ).choices(choicesOf(Provider)),
    ...Object.values(SCHEME_OPTIONS),
  ],
  locations: [
    new Option(
      "--id-from <location>",
      "for a provider without ids of its own: where the event's id is, such as header:X-Event-Id or body:event_id. Requests with the same id are " +
        "deduplicated. With the value none, every request becomes a new event, even a redelivery. The providers custom and token need this or --id-from-body-hash",
    ),
    new Option(
      "--id-from-body-hash",
      "use a hash of the body as the event's id, so that requests with equal bodies are deduplicated",
    ).conflicts("idFrom"),
    new Option(
      "--type-from <location>",
      "for the providers custom and token: where the event's type is (empty: unknown)",
    ),
    new Option(
      "--subject-from <location>",
      "where the event's subject is, such as body:entry.0.id. An ordered subscription delivers events with the same subject in order (empty: the provider's default subject, if any)",
    ),
  ],
  kept_headers: [
    new Option(
      "--kept-headers <names>",
      "further headers to keep and forward, separated by commas (empty: none)",
    ),
  ],
  kept_query_parameters: [
    new Option(
      "--kept-query-parameters <names>",
      "query parameters to keep and forward, separated by commas (empty: none)",
    ),
  ],
  tenant: [new Option("--tenant <id>", "the tenant of the webhook source's events (empty: none)")],
  description: [new Option("--description <text>", "a free-text description")],
};

/** Adds the options of `create` and `update`. */
export function addSettings(command: WeirCommand): WeirCommand {
  for (const option of Object.values(OPTIONS).flat()) command.addOption(option);
  return command;
}

/** The fields that the given options change, as paths for an update mask. */
export function pathsOf(settings: Settings): string[] {
  const isGiven = (option: Option): boolean => option.attributeName() in settings;
  return Object.keys(OPTIONS).filter((path) => OPTIONS[path]!.some(isGiven));
}

/** @param stored the source before an update. Its locations stay, unless the options replace them. */
export function toSource(settings: Settings, stored?: Source): SourceInit {
  const { description = "", tenant = "", typeFrom, subjectFrom } = settings;
  const idFrom = settings.idFromBodyHash ? "" : settings.idFrom;
  const { id = "", type = "", subject = "" } = stored?.locations ?? {};
  const isTenantName = /^tenants\/[^/]+$/.test(tenant);
  return {
    description,
    tenant: (isTenantName ? tenantIdIn(tenant) : undefined) ?? tenant,
    scheme: readSchemeOptions(settings.provider, settings, "--provider"),
    locations: { id: idFrom ?? id, type: typeFrom ?? type, subject: subjectFrom ?? subject },
    keptHeaders: splitNames(settings.keptHeaders),
    keptQueryParameters: splitNames(settings.keptQueryParameters),
  };
}
