/** A new secret in the form of Standard Webhooks, which the other schemes take as text. */
export function randomSecret(bytes: number): string {
  return `whsec_${btoa(String.fromCodePoint(...crypto.getRandomValues(new Uint8Array(bytes))))}`;
}
