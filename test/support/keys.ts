import { randomUUID } from "node:crypto";

import { API_KEY_PREFIX } from "#core/api-keys.ts";
import { SCOPES } from "../../server/auth/scopes.ts";
import { createSecret } from "../../server/auth/secrets.ts";
import { sql } from "./server/poison.ts";
import { type Weir } from "./weir.ts";

/** The settings of a server that accepts only API keys. Pass them to `startWeir` as `env`. */
export const WITHOUT_JWT = { WEIR_JWT_ALGORITHM: "", WEIR_JWT_SECRET: "" };

/** Stores an API key in a migrated database, and returns its secret. By default it has a new id and every scope. */
export async function createApiKey(
  weir: Pick<Weir, "databaseUrl">,
  { id = randomUUID(), scopes = SCOPES }: { readonly id?: string; readonly scopes?: readonly string[] } = {},
): Promise<string> {
  const { secret, hash } = createSecret(API_KEY_PREFIX);
  const text = "insert into admin.api_key (id, hash, scopes, description) values ($1, $2, $3, '')";
  await sql(weir, text, [id, hash, scopes]);
  return secret;
}
