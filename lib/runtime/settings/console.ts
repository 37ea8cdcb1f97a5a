import { flag, listOf, origin, text, url } from "./schemas.ts";
import { defineGroup } from "./setting.ts";

/** The web console and how people sign in to it. */
export const CONSOLE = defineGroup({
  title: "Server: console",
  settings: {
    enabled: {
      name: "WEIR_CONSOLE",
      schema: flag,
      default: "true",
      protects: true,
      unit: "true or false",
      description: "Whether the server serves the web console at /console/.",
    },
    oidcIssuer: {
      name: "WEIR_CONSOLE_OIDC_ISSUER",
      schema: url("https:", "http:"),
      unit: "URL",
      description: "The OpenID Connect provider that people sign in with. If unset, people paste a token.",
    },
    oidcClientId: {
      name: "WEIR_CONSOLE_OIDC_CLIENT_ID",
      schema: text,
      unit: "text",
      description: "The id of a public client (PKCE, no secret) whose redirect URI is the console's address.",
    },
    oidcScope: {
      name: "WEIR_CONSOLE_OIDC_SCOPE",
      schema: text,
      unit: "scopes, separated by spaces",
      description:
        "The scopes that the console asks the provider for. If unset, it asks for openid and the read and write scopes of events, admin and subscriptions, or only openid if WEIR_JWT_SCOPE_CLAIMS has neither scope nor scp.",
    },
    oidcAudience: {
      name: "WEIR_CONSOLE_OIDC_AUDIENCE",
      schema: text,
      unit: "text",
      description:
        "The audience parameter of the sign-in request, for providers that need one, such as Auth0.",
    },
    oidcOrigins: {
      name: "WEIR_CONSOLE_OIDC_ORIGINS",
      schema: listOf(origin),
      unit: "list of origins",
      description:
        "Further origins that the console may contact, if the provider's token endpoint is not on the issuer's host.",
    },
    traceUrl: {
      name: "WEIR_CONSOLE_TRACE_URL",
      schema: url("https:", "http:"),
      unit: "URL",
      description: "The link from an event to its trace, with {traceId} and {spanId} as placeholders.",
    },
  },
  build(values, report) {
    if (values.oidcIssuer !== undefined && values.oidcClientId === undefined)
      report("WEIR_CONSOLE_OIDC_CLIENT_ID", "is required with WEIR_CONSOLE_OIDC_ISSUER");
    return values;
  },
});
