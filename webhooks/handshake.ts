import { type HttpClient } from "./http-client.ts";

/** The endpoint's reply to the handshake. */
export type Consent =
  | { readonly isGranted: true; readonly allowedPerMinute: number | undefined }
  | { readonly isGranted: false; readonly reason: string };

export interface HandshakeRequest {
  readonly url: string;
  readonly origin: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly timeoutMs: number;
}

/** Asks an endpoint for consent, as in section 4 of the CloudEvents webhook specification. A status alone is not consent. */
export async function requestConsent(
  client: HttpClient,
  { url, origin, headers: custom, timeoutMs }: HandshakeRequest,
): Promise<Consent> {
  const headers = Object.entries({
    "user-agent": "Weir",
    ...custom,
    "webhook-request-origin": origin,
  }).flat();
  const response = await client.request({ method: "OPTIONS", url, headers, timeoutMs }).result;
  if (response.error !== undefined) return { isGranted: false, reason: response.error };
  const header = (name: string): string | undefined =>
    response.headers?.[name]?.toString().trim().toLowerCase();
  const allowed = header("webhook-allowed-origin");
  if (allowed !== "*" && allowed !== origin.toLowerCase())
    return {
      isGranted: false,
      reason: `It returned ${response.status} without "WebHook-Allowed-Origin: ${origin}".`,
    };
  const rate = header("webhook-allowed-rate") ?? "*";
  if (rate === "*") return { isGranted: true, allowedPerMinute: undefined };
  if (/^[1-9]\d{0,8}$/.test(rate)) return { isGranted: true, allowedPerMinute: Number(rate) };
  return { isGranted: false, reason: 'Its WebHook-Allowed-Rate is neither "*" nor a positive integer.' };
}
