import { weirErrorOf } from "@weir/sdk";
import { createWeirAdminClient } from "@weir/sdk/admin";

/** Returns the options for a client with an API key that has only these scopes. A real service is given its key; this one replaces it at every start. */
export async function withKey(
  admin: { baseUrl: string; token: string },
  apiKeyId: string,
  scopes: string[],
): Promise<{ baseUrl: string; token: string }> {
  const { apiKeys } = createWeirAdminClient(admin);
  await apiKeys.deleteApiKey({ name: `apiKeys/${apiKeyId}` }).catch((error: unknown) => {
    if (weirErrorOf(error)?.reason !== "API_KEY_NOT_FOUND") throw error;
  });
  const { secret } = await apiKeys.createApiKey({ apiKeyId, apiKey: { scopes } });
  return { baseUrl: admin.baseUrl, token: secret };
}
