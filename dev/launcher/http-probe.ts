import { get as getHttp, type IncomingMessage } from "node:http";
import { get as getHttps } from "node:https";
import { text } from "node:stream/consumers";

const TIMEOUT_MS = 5_000;

/** Whether a GET of this URL returns 200. The certificate is not verified, because the server is our own child. */
export async function isServing(url: string): Promise<boolean> {
  return (await getAndRead(url, async (response) => response.resume().statusCode === 200)) ?? false;
}

/** Returns the body of a GET of this URL, whatever the status, or undefined if there is no response. */
export function getBody(url: string): Promise<string | undefined> {
  return getAndRead(url, text);
}

function getAndRead<T>(url: string, read: (response: IncomingMessage) => Promise<T>): Promise<T | undefined> {
  const get = url.startsWith("https:") ? getHttps : getHttp;
  return new Promise((resolve) => {
    const end = (): void => resolve(undefined);
    const request = get(url, { agent: false, rejectUnauthorized: false, timeout: TIMEOUT_MS }, (response) => {
      read(response).then(resolve, end);
    });
    request.once("timeout", () => request.destroy());
    request.once("error", end);
    // Handles a close before or during the response. Afterwards it has no effect.
    request.once("close", () => setImmediate(end));
  });
}
