import {
  DEFAULT_TENANT_LIMITS,
  limitName,
  MAX_TENANT_LIMIT,
  TENANT_LIMITS,
  type TenantLimits,
} from "#core/tenants/limits.ts";

import { flag, listOf, text, url } from "./schemas.ts";
import { defineGroup } from "./setting.ts";

const limitEntry = text.transform((entry, context) => {
  const [, name, value] = /^(\w+) *= *(\d+)$/.exec(entry) ?? [];
  const limit = TENANT_LIMITS.find((each) => limitName(each) === name);
  if (limit === undefined || Number(value) > MAX_TENANT_LIMIT) {
    const names = TENANT_LIMITS.map(limitName).join(", ");
    const message = `must be NAME=NUMBER, with a number up to ${MAX_TENANT_LIMIT} and one of the names ${names}`;
    context.addIssue({ code: "custom", message });
  }
  return [limit, Number(value)] as const;
});

/** How Weir treats tenants. */
export const TENANTS = defineGroup({
  title: "Tenants",
  settings: {
    tenantsOnly: {
      name: "WEIR_TENANTS_ONLY",
      schema: flag,
      default: "false",
      protects: true,
      unit: "true or false",
      description:
        "Whether the server accepts only tenant and viewer tokens, and serves only the portal and the URLs of webhook sources. Turn it on for a server on the public internet. /metrics then needs WEIR_METRICS_PORT.",
    },
    /** Without a slash at the end. */
    publicUrl: {
      name: "WEIR_PUBLIC_URL",
      schema: url("https:", "http:")
        .refine((value) => !/[?#@]/.test(value), "must have no query, fragment, user name or password")
        .transform((value) => value.replace(/\/+$/, "")),
      unit: "URL",
      description:
        "Where tenants and providers reach Weir, such as https://events.example.com. Portal links and the URLs of webhook sources begin with this URL. If unset, they begin with the address at which the caller reached the API. A webhook source whose provider signs its URL, such as Twilio, needs this setting on every server.",
    },
    limits: {
      name: "WEIR_TENANT_LIMITS",
      schema: listOf(limitEntry).transform((entries): TenantLimits => ({
        ...DEFAULT_TENANT_LIMITS,
        ...Object.fromEntries(entries),
      })),
      default: TENANT_LIMITS.map((limit) => `${limitName(limit)}=${DEFAULT_TENANT_LIMITS[limit]}`).join(", "),
      protects: true,
      unit: "list of NAME=NUMBER",
      description:
        "The default limits for tenants that have no limits of their own. List only the limits that you change. Give servers and workers the same value.",
    },
    /** JSON, which the server checks when it starts. */
    webhookDefaults: {
      name: "WEIR_TENANT_WEBHOOK_DEFAULTS",
      schema: text,
      unit: "JSON",
      description:
        "The default settings of a tenant's new webhook: a Webhook message with any of format, template, extra_signature.scheme, event_headers and user_agent. Give every server the same value.",
    },
  },
});
