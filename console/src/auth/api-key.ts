import { timestampMs } from "@bufbuild/protobuf/wkt";
import { createClient } from "@connectrpc/connect";

import { ApiKeyService } from "#gen/weir/admin/v1/api_key_pb.ts";
import { createTransport } from "#sdk/rpc/transport.ts";
import { API_URL } from "../api/environment.ts";
import { type Session } from "./session.ts";

/** Asks the server whose an API key is, and what it allows. Unlike a JWT, a key does not say so itself. */
export async function describeKey(token: string): Promise<Session> {
  const client = createClient(ApiKeyService, createTransport({ baseUrl: API_URL, token }));
  const { name, scopes, expireTime } = (await client.getCurrentApiKey({})).apiKey!;
  return { token, subject: name, scopes, expiresAt: expireTime ? timestampMs(expireTime) : Infinity };
}
