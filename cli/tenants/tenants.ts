import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { InvalidArgumentError } from "commander";

import { describeDropCount, dropLimitOf } from "../../lib/frontend/deliveries/drops.ts";
import { createWeirTenantClient, toApiJson, type WeirTenantClient } from "../../sdk/tenants.ts";
import { duration, integer, repeatedList } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { time } from "../command/layout.ts";
import {
  createHandle,
  defineGroup,
  limitOption,
  type PlanOptions,
  readPages,
  runPlan,
  type SubcommandContext,
  withPlanOptions,
} from "../command/subcommand.ts";
import { UsageError } from "../command/usage-error.ts";
import { plural } from "../output/progress.ts";
import { describeCurrent, describeTenant, describeTenants, describeTokens, LIMITS } from "./format.ts";
import { tenantName } from "./name.ts";

type Context<Options = object> = SubcommandContext<WeirTenantClient, Options>;

interface TokenOptions {
  readonly ttl?: number;
  readonly readOnly?: true;
  readonly description?: string;
}

/** A limit's name, and its value or undefined for the default. */
type LimitChange = readonly [name: string, value: number | undefined];

interface UpdateOptions {
  readonly displayName?: string;
  readonly setLimit?: readonly LimitChange[];
}

const handle = createHandle(createWeirTenantClient, toApiJson);

const READ_SCOPE = "the scope tenants.read";
const WRITE_SCOPE = "the scope tenants.write";
const LIMIT_NAMES = [...LIMITS.keys()].join(", ");

const CREATORS = [
  ["portal", "portalUrl", "Print a link that opens a tenant's portal, with a new token"],
  ["token", "secret", "Create a token for a tenant, and print it"],
] as const;

/** Defines `weir tenants` and its subcommands. */
export function define(command: WeirCommand): void {
  const add = defineGroup(
    command,
    "Give your customers tokens and portal links, and set their limits. See docs/guides/tenants.md.",
  );
  const addForTenant = (name: string, description: string): WeirCommand =>
    add(name, description).argument("<tenant>", "the value of the events' tenant extension, or tenants/{id}");

  handle(
    add("list", "List the tenants that have subscriptions, tokens or settings (the default)")
      .argument("[query]", "part of an id or display name")
      .addOption(limitOption()),
    READ_SCOPE,
    listTenants,
  );
  handle(
    addForTenant("get", "Show a tenant with its limits"),
    READ_SCOPE,
    async ({ client, print }, id: string) => {
      const { tenant } = await client.tenants.getTenant({ name: tenantName(id) });
      await print([tenant!], describeTenant(tenant!));
    },
  );
  handle(
    addForTenant("update", "Change a tenant's display name or limits")
      .option("--display-name <name>", "the name that the portal shows")
      .option(
        "--set-limit <name=value>",
        `a number or "default" for one of ${LIMIT_NAMES}; can be repeated`,
        repeatedList((text) => [parseLimitChange(text)]),
      ),
    WRITE_SCOPE,
    update,
  );
  handle(
    withPlanOptions(
      addForTenant("delete", "Delete a tenant's tokens and subscriptions, after showing the plan"),
    ),
    WRITE_SCOPE,
    deleteTenant,
    { 1: "not confirmed" },
  );
  for (const [name, printed, description] of CREATORS) {
    handle(
      addForTenant(name, description)
        .option("--ttl <duration>", "how long the token is valid, at most 366d (default: 1h)", duration)
        .option("--read-only", "allow no changes and no pulling")
        .option("--description <text>", "your own note, which the tenant does not see"),
      "the scopes tenants.write and events.read",
      async ({ client, options, print }: Context<TokenOptions>, id: string) => {
        const response = await client.tenants.createTenantToken({
          parent: tenantName(id),
          ttl: options.ttl === undefined ? undefined : durationFromMs(options.ttl),
          readOnly: options.readOnly === true,
          description: options.description ?? "",
        });
        await print([response], `${response[printed]}\n`);
        if (printed === "portalUrl" && response.urlWarning !== "")
          process.stderr.write(`Warning: ${response.urlWarning}\n`);
        process.stderr.write(`${response.token!.name} works until ${time(response.token!.expireTime)}.\n`);
      },
    );
  }
  handle(addForTenant("tokens", "List a tenant's tokens").addOption(limitOption()), READ_SCOPE, listTokens);
  handle(
    add("revoke", "Delete a token")
      .argument("<name>", "the token's name (tenants/{tenant}/tokens/{number})")
      .acceptYes(),
    WRITE_SCOPE,
    async ({ client, print }, name: string) => {
      rejectSecret(name, "the token's name");
      const { token } = await client.tenants.deleteTenantToken({ name });
      await print([token!], `Deleted ${token!.name}. It stops working within a minute.\n`);
    },
  );
  handle(
    addForTenant("revoke-all", "Delete all of a tenant's tokens, and keep its subscriptions").acceptYes(),
    WRITE_SCOPE,
    async ({ client, print }, id: string) => {
      rejectSecret(id, "the tenant's id");
      const parent = tenantName(id);
      const response = await client.tenants.deleteTenantTokens({ parent });
      const effect = "Its viewer tokens have ended too. Every server follows within a minute.";
      await print([response], `Deleted ${plural(response.count, "token")} of ${parent}. ${effect}\n`);
    },
  );
  handle(
    add("whoami", "Show whose tenant token this is, and what it allows"),
    "a tenant",
    async ({ client, print }) => {
      const response = await client.tenants.getCurrentTenant({});
      await print([response], describeCurrent(response.tenant!, response.token!));
    },
  );
}

/** The request would put a secret into the audit log. */
function rejectSecret(argument: string, expected: string): void {
  if (argument.includes("weir_tt_"))
    throw new UsageError(
      `Pass ${expected}, not its secret. With the secret, \`weir tenants whoami\` shows the name.`,
    );
}

async function listTenants(
  { client, options, print }: Context<{ limit: number }>,
  query = "",
): Promise<void> {
  const { items, hasMore } = await readPages(options.limit, async (page) => {
    const { tenants, nextPageToken } = await client.tenants.listTenants({ query, ...page });
    return [tenants, nextPageToken];
  });
  await print(items, describeTenants(items));
  if (hasMore) process.stderr.write("There are more tenants. Raise --limit to see them.\n");
}

async function listTokens({ client, options, print }: Context<{ limit: number }>, id: string): Promise<void> {
  const { items, hasMore } = await readPages(options.limit, async (page) => {
    const { tokens, nextPageToken } = await client.tenants.listTenantTokens({
      parent: tenantName(id),
      ...page,
    });
    return [tokens, nextPageToken];
  });
  await print(items, describeTokens(items));
  if (hasMore) process.stderr.write("There are more tokens. Raise --limit to see them.\n");
}

async function update({ client, options, print }: Context<UpdateOptions>, id: string): Promise<void> {
  const { displayName, setLimit = [] } = options;
  const paths = [
    ...(displayName === undefined ? [] : ["display_name"]),
    ...setLimit.map(([name]) => `limits.${name}`),
  ];
  if (paths.length === 0) throw new UsageError("Nothing to change. Pass --display-name or --set-limit.");
  const limits = Object.fromEntries(setLimit.map(([name, value]) => [LIMITS.get(name)!, value]));
  const { tenant } = await client.tenants.updateTenant({
    tenant: { name: tenantName(id), displayName: displayName ?? "", limits },
    updateMask: { paths },
  });
  await print([tenant!], describeTenant(tenant!));
  if (tenant!.effectiveLimits?.requestsPerSecond === 0)
    process.stderr.write(
      "A rate of 0 locks the tenant out: its portal, its tokens and its viewer tokens do not work. Its endpoints still get events.\n",
    );
}

async function deleteTenant(context: Context<PlanOptions>, id: string): Promise<number> {
  const name = tenantName(id);
  const run = async (dryRun: boolean, maxDroppedDeliveries?: number) => {
    const response = await context.client.tenants.deleteTenant({ name, dryRun, maxDroppedDeliveries });
    const dropped = { count: response.cancelledDeliveries, isCapped: response.cancelledDeliveriesCapped };
    const counts = `${plural(response.tokenCount, "token")} and ${plural(response.subscriptionCount, "subscription")}`;
    return {
      response,
      dropped,
      text: `${dryRun ? "Would delete" : "Deleted"} ${name} with ${counts}, and ${dryRun ? "drop" : "dropped"} ${describeDropCount(dropped, "unfinished or failed")}. Its events stay.\n`,
    };
  };
  const plan = await run(true);
  return runPlan(context, { ...plan, isEmpty: false }, "delete", async () => {
    const { response, text } = await run(false, context.options.yes ? undefined : dropLimitOf(plan.dropped));
    await context.print([response], text);
  });
}

function parseLimitChange(text: string): LimitChange {
  const [, name = "", value = ""] = /^(\w+)=(\w+)$/.exec(text) ?? [];
  if (!LIMITS.has(name))
    throw new InvalidArgumentError(`Use NAME=NUMBER or NAME=default. The names are ${LIMIT_NAMES}.`);
  return [name, value === "default" ? undefined : integer(0, 10_000)(value)];
}
