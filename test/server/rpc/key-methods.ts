import { type MethodCase } from "./delivery-methods.ts";

const SERVICE = "weir.admin.v1.ApiKeyService";
const apiKey = { scopes: ["events.write"], description: "from buf" };

/** The method that only an API key can call. test/keys/ covers it. */
export const CURRENT_KEY: string = `${SERVICE}/GetCurrentApiKey`;

/** The other methods of ApiKeyService, for a server without keys. */
export const KEY_METHODS: Readonly<Record<string, MethodCase>> = {
  [`${SERVICE}/CreateApiKey`]: [{ apiKeyId: "buf", apiKey }, { apiKey }],
  [`${SERVICE}/ListApiKeys`]: [{}, { apiKeys: [apiKey] }],
  [`${SERVICE}/DeleteApiKey`]: [{ name: "apiKeys/buf" }, { apiKey }],
};
