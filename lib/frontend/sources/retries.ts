import { PROVIDER_NAMES, type ProviderName } from "#core/signatures/providers.ts";
import { Provider } from "#gen/weir/v1/signature_pb.ts";
import { type Source } from "#gen/weir/v1/source_pb.ts";

// For the CLI and the console: what a provider does when Weir cannot accept its request.

const NEVER = "no, so have it resend what failed during an outage";
const UNKNOWN = "that depends on the sender";

const RETRIES: Readonly<Record<ProviderName, string>> = {
  standard: UNKNOWN,
  svix: "yes, for about a day",
  stripe: "yes, for 3 days in live mode",
  github: NEVER,
  shopify: "yes, for 4 hours, and then it deletes a webhook that was created through its API",
  slack: "only events, 3 times in about 5 minutes",
  paddle: "yes, for 3 days in live mode",
  custom: UNKNOWN,
  token: UNKNOWN,
  twilio: "only if its URL has the part from # on, and for at most 15 seconds",
  sendgrid: "yes, for 24 hours",
  hubspot: "yes, 10 times",
  linear: "yes, 3 times in about 7 hours",
  workos: "yes, for 3 days in production",
  square: "yes, for 24 hours",
  gitlab: NEVER,
  meta: "yes, for 36 hours, or 7 days for WhatsApp",
  zoom: "yes, 3 times in 85 minutes",
};

/** Three retries, after a failed connection, a timeout or a 5xx status. Twilio neither sends nor signs the fragment. */
const TWILIO_RETRIES = "#rc=3&rp=ct,rt,5xx";

/** Says whether a source's provider retries a 503. Undefined if this version does not know the provider. */
export function describeRetries({ scheme }: Source): string | undefined {
  const provider = scheme && PROVIDER_NAMES[scheme.provider - 1];
  return provider && RETRIES[provider];
}

/** The URL to give a source's provider. Twilio's has the fragment that makes it retry. */
export function urlForProvider({ url, scheme }: Source): string {
  return scheme?.provider === Provider.TWILIO ? url + TWILIO_RETRIES : url;
}
