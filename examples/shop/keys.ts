import { type WeirClient, weirErrorOf } from "@weir/sdk";

/** Creates an API key that has only these scopes, and returns its secret. A real service is given its key; this one replaces it at every start. */
export async function replaceKey(
  weir: Pick<WeirClient, "admin">,
  apiKeyId: string,
  scopes: string[],
): Promise<string> {
  const { apiKeys } = await weir.admin();
  await apiKeys.deleteApiKey({ name: `apiKeys/${apiKeyId}` }).catch((error: unknown) => {
    if (weirErrorOf(error)?.reason !== "API_KEY_NOT_FOUND") throw error;
  });
  const { secret } = await apiKeys.createApiKey({ apiKeyId, apiKey: { scopes } });
  return secret;
}
