import { Option } from "commander";

import { createWeirDeliveryClient, toApiJson } from "../../sdk/deliveries.ts";
import { createWeirEventTypeClient } from "../../sdk/event-types.ts";
import { createWeirTenantClient, formatTenantName } from "../../sdk/tenants.ts";
import { repeated } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { toText } from "../command/layout.ts";
import {
  createHandle,
  type PlanOptions,
  runPlan,
  type SubcommandContext,
  withPlanOptions,
} from "../command/subcommand.ts";
import { UsageError } from "../command/usage-error.ts";
import { formatBar, plural, showProgress } from "../output/progress.ts";
import { create } from "../subscriptions/apply/calls.ts";
import { variableOrEmpty } from "../subscriptions/option-values.ts";
import { describePlan, planToJson, withoutUrlPath } from "./describe.ts";
import { type ImportClient, type ImportPlan, planImport } from "./plan.ts";
import { createSvixClient, SvixError, svixUrlOf } from "./svix-client.ts";

interface ImportOptions extends PlanOptions {
  readonly svixUrl?: string;
  readonly app?: readonly string[];
  readonly tenantFrom: "uid" | "id";
}

type Context = SubcommandContext<ImportClient, ImportOptions>;

const EXIT_CODES = {
  0: "done",
  1: "not confirmed, or some endpoints are skipped",
  2: "invalid arguments",
  3: "a call to Weir or Svix failed",
};

const handle = createHandle<ImportClient>(
  (options) => ({
    ...createWeirDeliveryClient(options),
    ...createWeirTenantClient(options),
    ...createWeirEventTypeClient(options),
  }),
  toApiJson,
  () => false,
);

/** Defines `weir import` and its subcommand. */
export function define(command: WeirCommand): void {
  command
    .description(
      "Import your customers' endpoints from another webhook sender. See docs/guides/importing.md.",
    )
    .helpCommand(false)
    .exitCodes(EXIT_CODES);
  const svix = command
    .command("svix")
    .description(
      "Create a tenant for each Svix application and a subscription for each endpoint, after showing the plan. It only reads from Svix, with the token in $SVIX_AUTH_TOKEN",
    )
    .option("--svix-url <url>", "the URL of Svix's API (default: the URL for the token's region)")
    .option("--app <id>", "import only the application with this id or uid (repeatable)", repeated)
    .addOption(
      new Option(
        "--tenant-from <field>",
        "what becomes the tenant's id; an application without a uid uses its id",
      )
        .choices(["uid", "id"])
        .default("uid"),
    );
  const scopes = "the scopes subscriptions.write, tenants.write and events.read";
  handle(withPlanOptions(svix), scopes, importSvix, EXIT_CODES);
  // Set last, so that the subcommand does not inherit it.
  command.showHelpAfterError(
    "This command imports endpoints. To import events from a file, use weir send FILE.",
  );
}

async function importSvix(context: Context): Promise<number> {
  const token = variableOrEmpty("SVIX_AUTH_TOKEN");
  if (!/^[!-~]+$/.test(token))
    throw new UsageError(
      "Set SVIX_AUTH_TOKEN to an API key of the Svix environment, without spaces or line breaks.",
    );
  const url = svixUrlOf(token, context.options.svixUrl);
  let plan: ImportPlan;
  try {
    plan = await readPlan(context, url, token);
  } catch (error) {
    if (!(error instanceof SvixError)) throw error;
    process.stderr.write(
      toText([`Cannot read from Svix at ${url}. Nothing was changed.`, `  ${error.message}`]),
    );
    return 3;
  }
  const actions = new Set(
    plan.applications.flatMap(({ endpoints }) => endpoints.map(({ action }) => action)),
  );
  const isEmpty = !actions.has("create") && plan.applications.every(({ displayName }) => displayName === "");
  const shown = { json: planToJson(plan), text: describePlan(plan), isEmpty };
  const code = await runPlan(context, shown, "import", () => apply(context, plan));
  return actions.has("skip") ? 1 : code;
}

async function readPlan({ client, options }: Context, url: string, token: string): Promise<ImportPlan> {
  let line = "Listing applications";
  using progress = showProgress(process.stderr, () => line);
  using svix = createSvixClient({
    url,
    token,
    onRetry(message) {
      progress.clear();
      process.stderr.write(toText([message]));
    },
  });
  return await planImport(client, svix, {
    apps: options.app,
    tenantFrom: options.tenantFrom,
    onProgress: (done, total) => void (line = `${formatBar(done, total)} of ${plural(total, "application")}`),
  });
}

/** Each subscription is complete after one call, so the import can stop at any moment. */
async function apply({ client, print }: Context, { applications }: ImportPlan): Promise<void> {
  try {
    for (const { tenant, displayName, endpoints } of applications) {
      const name = formatTenantName(tenant);
      if (displayName !== "") {
        await client.tenants.updateTenant({
          tenant: { name, displayName },
          updateMask: { paths: ["display_name"] },
        });
        await print([], toText([`Named ${name}`]));
      }
      for (const endpoint of endpoints) {
        if (endpoint.action !== "create") continue;
        const { after: created } = await create(client, endpoint.creation);
        const state = created.disabledReason === "" ? "" : " (disabled)";
        await print([withoutUrlPath(created)], toText([`Created ${created.name}${state}`]));
      }
    }
  } catch (error) {
    process.stderr.write("The import is incomplete. Running the command again plans what is left.\n");
    throw error;
  }
}
