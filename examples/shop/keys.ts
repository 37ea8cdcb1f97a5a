import { createWeirClient, type WeirClient, type WeirClientOptions, weirErrorOf } from "@weir/sdk";
import { createWeirAdminClient } from "@weir/sdk/admin";

import type { Events } from "./events.ts";

/** Returns a client with an API key that has only these scopes. A real service is given its key; this one replaces it at every start. */
export async function clientWithKey(
  admin: WeirClientOptions,
  apiKeyId: string,
  scopes: string[],
): Promise<WeirClient<Events>> {
  const { apiKeys } = createWeirAdminClient(admin);
  await apiKeys.deleteApiKey({ name: `apiKeys/${apiKeyId}` }).catch((error: unknown) => {
    if (weirErrorOf(error)?.reason !== "API_KEY_NOT_FOUND") throw error;
  });
  const { secret } = await apiKeys.createApiKey({ apiKeyId, apiKey: { scopes } });
  return createWeirClient<Events>({ baseUrl: admin.baseUrl, token: secret });
}
