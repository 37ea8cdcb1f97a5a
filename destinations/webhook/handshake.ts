import { type Requester } from "./requester.ts";

/** The endpoint's reply to the handshake. */
export type Consent =
  | { readonly isGranted: true; readonly allowedPerMinute: number | undefined }
  | { readonly isGranted: false; readonly reason: string };

/** Asks an endpoint for consent, as in section 4 of the CloudEvents webhook specification. A status alone is not consent. */
export async function requestConsent(request: Requester, origin: string): Promise<Consent> {
  const response = await request({ method: "OPTIONS", headers: ["webhook-request-origin", origin] }).result;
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
