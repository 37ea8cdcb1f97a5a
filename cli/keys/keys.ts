import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { Option } from "commander";

import { type ApiKey, createWeirAdminClient, toApiJson } from "../../sdk/admin.ts";
import { labelsOf } from "../../lib/frontend/scopes.ts";
import { duration, repeated } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { connect, type ConnectionOptions } from "../command/connection.ts";
import { Code } from "../command/failure.ts";
import { table, time } from "../command/layout.ts";
import { createHandleWith, EXIT_CODES, readPages, type SubcommandContext } from "../command/subcommand.ts";
import { toDate } from "../command/time.ts";
import { UsageError } from "../command/usage-error.ts";
import { type KeysClient, LOCAL_CLIENT, LocalError } from "./local.ts";
import { adviseOnWideScopes, chooseScopes, describeScopes, type ScopeOptions } from "./scopes.ts";

type Context<Options = object> = SubcommandContext<KeysClient, Options>;

interface CreateOptions extends ScopeOptions {
  readonly ttl?: number;
  readonly description?: string;
  readonly local?: true;
}

const handleWithClient = createHandleWith<KeysClient>(
  (options: ConnectionOptions & { readonly local?: true }) =>
    options.local
      ? { url: "WEIR_DATABASE_URL", client: LOCAL_CLIENT }
      : connect(options, (each) => createWeirAdminClient(each).apiKeys),
  toApiJson,
);

/** The exit code for each status code of a failed local call, if it is not 3. */
const LOCAL_EXIT_CODES: Readonly<Record<number, number>> = {
  [Code.NotFound]: 1,
  [Code.AlreadyExists]: 1,
  [Code.FailedPrecondition]: 1,
  [Code.InvalidArgument]: 2,
};

/** Defines `weir keys` and its subcommands. */
export function define(keys: WeirCommand): void {
  keys
    .description("Manage the API keys of your own services and people. See docs/operating/authentication.md.")
    .defaultSubcommand("list")
    .exitCodes(EXIT_CODES);
  handle(
    keys
      .command("create")
      .description("Create a key, and print its secret once")
      .argument("<id>", "lower-case letters, digits and hyphens, such as billing")
      .option(
        "--source <source>",
        "the key may publish with this source, or a prefix such as '/billing/*'; repeatable",
        repeated,
      )
      .option(
        "--type <type>",
        "the key may read this event type, or a prefix such as 'com.acme.order.*'; repeatable",
        repeated,
      )
      .option("--subscription <id>", "the key may pull this subscription; repeatable", repeated)
      .option(
        "--scope <scopes>",
        "further scopes for the key, such as admin.read; comma-separated or repeated (with --local, a key that is given no scope gets all)",
        repeated,
      )
      .option(
        "--preset <name>",
        "adds the scopes of a common kind of key; comma-separated or repeated",
        repeated,
      )
      .option(
        "--ttl <duration>",
        "how long the key is valid, such as 90d (default: until it is deleted)",
        duration,
      )
      .option("--description <text>", "your own note")
      .addHelpText("after", describeScopes()),
    "the scope keys.write and every scope of the new key",
    createKey,
  );
  handle(keys.command("list").description("List the keys (the default)"), "the scope keys.read", listKeys);
  handle(
    keys
      .command("delete")
      .description("Delete a key")
      .argument("<id>", "the key's id or name (apiKeys/{id})")
      .acceptYes(),
    "the scope keys.write",
    deleteKey,
  );
}

function handle<Options, Args extends unknown[]>(
  command: WeirCommand,
  scopes: string,
  run: (context: Context<Options>, ...args: Args) => Promise<void>,
): void {
  const local = new Option(
    "--local",
    "use the database in $WEIR_DATABASE_URL or $DATABASE_URL, without a server or a token",
  );
  handleWithClient(
    command.addOption(local.conflicts(["url", "token"])),
    scopes,
    (context: Context<Options>, ...args: Args) =>
      run(context, ...args).catch((error: unknown) => {
        if (!(error instanceof LocalError)) throw error;
        process.stderr.write(`weir keys ${command.name()} --local failed:\n  ${error.message}\n`);
        return LOCAL_EXIT_CODES[error.code] ?? 3;
      }),
  );
}

async function createKey({ client, options, print }: Context<CreateOptions>, id: string): Promise<void> {
  const { ttl, description = "", local } = options;
  const chosen = chooseScopes(options);
  if (chosen.length === 0 && !local)
    throw new UsageError(
      "Say what the key may do, such as --source /billing, --subscription invoices or --preset read-only.",
    );
  const expireTime = ttl === undefined ? undefined : timestampFromMs(Date.now() + ttl);
  const response = await client.createApiKey({
    apiKeyId: id,
    apiKey: { scopes: chosen, description, expireTime },
  });
  await print([response], `${response.secret}\n`);
  const key = response.apiKey!;
  const scopes = chosen.length === 0 ? "every scope" : key.scopes.join(", ");
  const until = key.expireTime === undefined ? "it is deleted" : time(key.expireTime);
  process.stderr.write(
    `${key.name} has ${scopes}, and works until ${until}. Its secret is not shown again.\n`,
  );
  if (chosen.length > 0) process.stderr.write(adviseOnWideScopes(key.scopes));
}

async function listKeys({ client, print }: Context): Promise<void> {
  const { items } = await readPages(Infinity, async (page) => {
    const { apiKeys, nextPageToken } = await client.listApiKeys(page);
    return [apiKeys, nextPageToken];
  });
  const titles = ["KEY ", "CREATED ", "LAST USED ", "EXPIRES ", "SCOPES ", "DESCRIPTION ", "NOTE "];
  await print(items, table(titles, items.map(toRow), "No keys."));
}

function toRow({ name, createTime, lastUseTime, expireTime, scopes, description }: ApiKey): string[] {
  const isExpired = expireTime !== undefined && toDate(expireTime).getTime() <= Date.now();
  const expires = isExpired ? "expired" : time(expireTime) || "never";
  const note = labelsOf(scopes).join(", ").toLowerCase();
  return [name, time(createTime), time(lastUseTime) || "never", expires, scopes.join(","), description, note];
}

async function deleteKey({ client, print }: Context, id: string): Promise<void> {
  if (id.includes("weir_ak_"))
    throw new UsageError("Pass the key's id, not its secret. `weir keys list` shows the ids.");
  const { apiKey } = await client.deleteApiKey({ name: id.startsWith("apiKeys/") ? id : `apiKeys/${id}` });
  await print([apiKey!], `Deleted ${apiKey!.name}. It stops working within a minute.\n`);
}
