import { spawn } from "node:child_process";
import { buffer } from "node:stream/consumers";
import { deserialize, serialize } from "node:v8";

import { type WeirAdminClient } from "../../sdk/admin.ts";
import { scriptArguments } from "../platform/exec.ts";

/** The methods of ApiKeyService that also work without a server. */
export type KeysClient = Pick<WeirAdminClient["apiKeys"], "createApiKey" | "listApiKeys" | "deleteApiKey">;

/** A call that failed without a server, with the gRPC status code that a server would have sent. */
export class LocalError extends Error {
  override readonly name = "LocalError";
  readonly code: number;

  constructor(code: number, message: string) {
    super(message);
    this.code = code;
  }
}

/** Makes each call in a script that uses WEIR_DATABASE_URL. There, a new key without scopes gets all of them. */
export const LOCAL_CLIENT: KeysClient = {
  createApiKey: (request) => call("createApiKey", request),
  listApiKeys: (request) => call("listApiKeys", request),
  deleteApiKey: (request) => call("deleteApiKey", request),
};

async function call<Response>(method: keyof KeysClient, request: object): Promise<Response> {
  const child = spawn(process.execPath, scriptArguments("keys", "commands/keys/main.ts"), {
    stdio: ["pipe", "pipe", "inherit"],
  });
  child.stdin.end(serialize({ method, request }));
  const result = deserialize(await buffer(child.stdout)) as
    | { readonly response: Response }
    | { readonly code: number; readonly message: string };
  if ("response" in result) return result.response;
  throw new LocalError(result.code, result.message);
}
