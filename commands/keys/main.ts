import { buffer } from "node:stream/consumers";
import { deserialize, serialize } from "node:v8";
import { create, type Message } from "@bufbuild/protobuf";
import { Code, ConnectError, createContextValues, createHandlerContext } from "@connectrpc/connect";

import { WEIR_PRINCIPAL } from "#core/own-events.ts";
import { ApiKeyService } from "#gen/weir/admin/v1/api_key_pb.ts";
import { createDatabase } from "#postgres/db/pool.ts";
import { checkChosenDatabase, ForeignDatabaseError } from "#postgres/schema/chosen-database.ts";
import { compareSchema, listMigrations } from "#postgres/schema/migrate.ts";
import { adoptHostVariables, chosenDatabaseVariable, ConfigError, loadConfig } from "#runtime/config.ts";
import { weirCommand } from "#runtime/installation.ts";
import { adoptLocalWeir } from "#runtime/local-weir.ts";
import { hideCredentials, silentLogger } from "#runtime/log.ts";
import { OperatorError } from "#runtime/service.ts";

import { type Handler, withAudit } from "../../server/audit/interceptor.ts";
import { callerKey } from "../../server/auth/auth.ts";
import { SCOPES } from "../../server/auth/scopes.ts";
import { createApiKeyService } from "../../server/keys/service.ts";

// `weir keys --local`: one call of ApiKeyService without a server, with the same checks and the same audit entry.
// cli/keys/local.ts writes the call to standard input and reads the result from standard output.

interface LocalCall {
  readonly method: keyof typeof ApiKeyService.method;
  readonly request: { readonly apiKey?: { scopes: readonly string[] } };
}

/** Whoever has the database's URL can do anything. No token can have this principal. */
const CALLER = { principal: WEIR_PRINCIPAL, scopes: new Set(SCOPES), expiresAt: Infinity };

async function run({ method: name, request }: LocalCall): Promise<unknown> {
  const config = loadConfig(["database"]);
  await using database = createDatabase({
    ...config.database,
    poolSize: 1,
    applicationName: "weir keys",
    logger: silentLogger,
  });
  const chosen = await checkChosenDatabase(database.pool, config.database.url).catch(rejectDatabase);
  if (chosen !== undefined) process.stderr.write(`Using the database ${chosen}.\n`);
  const { pending } = await compareSchema({ probes: database.pool }).catch(rejectDatabase);
  if (pending.length > 0)
    throw new OperatorError(
      `The database lacks ${listMigrations(pending)}. Run \`${weirCommand("migrate")}\` first.`,
    );

  const service = createApiKeyService({
    database,
    withPermit: ({ signal }, work) => work(signal),
    refresh: () => Promise.resolve(),
  });
  if (request.apiKey?.scopes.length === 0) request.apiKey.scopes = SCOPES;
  const method = ApiKeyService.method[name];
  const context = createHandlerContext({
    service: ApiKeyService,
    method,
    protocolName: "local",
    requestMethod: "POST",
    url: "",
    contextValues: createContextValues().set(callerKey, CALLER),
  });
  const handler = withAudit(method, service[name] as Handler, { database, log: silentLogger });
  const response = await handler(create(method.input, request as Message as never), context);
  return create(method.output, response as never);
}

function rejectDatabase(error: unknown): never {
  if (error instanceof ForeignDatabaseError) throw error;
  const variable = chosenDatabaseVariable() ?? "WEIR_DATABASE_URL";
  throw new OperatorError(`Cannot use the database in ${variable}: ${messageOf(error)}`);
}

/** A failed connection to a name with several addresses has no message of its own. */
function messageOf(error: unknown): string {
  if (error instanceof AggregateError) return messageOf(error.errors[0]);
  // It quotes no secret, and its example of a URL should stay whole.
  if (error instanceof ConfigError) return error.message;
  return hideCredentials(error instanceof Error ? error.message : String(error));
}

adoptLocalWeir();
adoptHostVariables();
const result = await run(deserialize(await buffer(process.stdin)) as LocalCall).then(
  (response) => ({ response }),
  (error: unknown) =>
    error instanceof ConnectError
      ? { code: error.code, message: error.rawMessage }
      : { code: Code.Unknown, message: messageOf(error) },
);
process.stdout.write(serialize(result));
