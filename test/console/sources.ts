import { randomBytes } from "node:crypto";

import { type ConsoleSuite, useConsole } from "../support/console/fixture.ts";

/** Starts a console whose Weir can store secrets and send webhooks to loopback. */
export function useSources(): ConsoleSuite {
  return useConsole({
    env: {
      WEIR_SECRET_KEYS: randomBytes(32).toString("base64"),
      WEIR_WEBHOOK_ALLOWED_NETWORKS: "127.0.0.0/8",
    },
  });
}

/** Posts JSON as a provider would, and returns the status. */
export async function post(
  url: string,
  body: string,
  headers: Readonly<Record<string, string>>,
): Promise<number> {
  const init = { method: "POST", body, headers: { "content-type": "application/json", ...headers } };
  return (await fetch(url, init)).status;
}
