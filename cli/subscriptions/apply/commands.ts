import { withoutReadings } from "../../../lib/frontend/search/filter-text.ts";
import { weirErrorOf } from "../../../sdk/index.ts";
import { type WeirCommand } from "../../command/command.ts";
import { type ConnectionOptions, isTenant } from "../../command/connection.ts";
import { toText } from "../../command/layout.ts";
import { type PlanOptions, withPlanOptions } from "../../command/subcommand.ts";
import { addTenantOption, type Context, handle, READ_SCOPE } from "../../deliveries/subcommand.ts";
import { createFilterWarner } from "../filter-warnings.ts";
import { describeWarnings } from "../format.ts";
import { warnOfUnorderedSources } from "../../sources/ordering.ts";
import { applyPlan } from "./apply.ts";
import { exportSubscriptions } from "./export.ts";
import { formatPath, includesPath, type Path, SIGNING_SECRET } from "./fields.ts";
import { type Entry, pathOfOwner, readSubscriptionFile, rejectedFile, type Remark } from "./file.ts";
import { type Plan, planChanges, type PlanRequest } from "./plan.ts";

interface ApplyOptions extends PlanOptions, ConnectionOptions {
  readonly prune?: true;
  readonly updateSecrets?: true;
}

const NOT_VALIDATED =
  "Without the scopes subscriptions.write and events.read, the file is not validated. Secrets, the paths of URLs and settings that are left to their defaults are not compared.";

/** Adds `export` and `apply` to `weir subscriptions`. */
export function defineFileCommands(command: WeirCommand): void {
  handle(
    addTenantOption(command.command("export"), true)
      .description(
        "Write subscriptions as YAML, with the names of variables for their secrets. See docs/guides/subscription-files.md",
      )
      .argument(
        "[file]",
        "the file to write, or to update for the owners that it names (default: standard output)",
      )
      .option("--prune", "remove from the file the subscriptions that Weir does not have")
      .acceptYes(),
    READ_SCOPE,
    exportSubscriptions,
  );
  handle(
    withPlanOptions(
      command
        .command("apply")
        .description(
          "Create and change subscriptions to match a file, after showing the changes. See docs/guides/subscription-files.md",
        )
        .argument("[file]", "the YAML file", "subscriptions.yaml")
        .option(
          "--prune",
          "delete the other subscriptions of the owners that the file names, and drop their unfinished or failed deliveries. Receivers of alerts and endpoints that a tenant made stay",
        )
        .option(
          "--update-secrets",
          "send every credential again, even if it is unchanged, and replace the secrets of extra signatures",
        ),
    ),
    "the scopes subscriptions.read, subscriptions.write and events.read, or only the first for a dry run that compares less",
    applyFile,
    { 1: "not confirmed, a subscription changed in the meantime, or an endpoint did not consent" },
  );
}

async function applyFile(context: Context<ApplyOptions>, path: string): Promise<number> {
  const { options } = context;
  const { owners, entries, locate } = readSubscriptionFile(path);
  if (isTenant(options) && owners.length > 1) {
    const problem = "A tenant's token has one owner. Keep either subscriptions or that one tenant.";
    throw rejectedFile(path, locate([[["tenants"], problem]]));
  }
  const { prune, updateSecrets } = options;
  const { plan, isValidated } = await planOrCompare(context, {
    wanted: entries,
    owners,
    prune,
    updateSecrets,
    isTenant: isTenant(options),
  });

  const problems = plan.problems.map(({ parent, id, path: at, description }): Remark => {
    const entry = entries.find((each) => each.parent === parent && each.id === id)!;
    const cause = includesPath(entry.unavailable, at) ? `${describeUnset(entry, at)}. ` : "";
    const shown = includesPath(entry.hidden, at) ? withoutReadings(description) : description;
    return [[...pathOfOwner(parent), id, ...at], cause + shown];
  });
  if (problems.length > 0) throw rejectedFile(path, locate(problems));
  if (!isValidated) {
    const lines = plan.uncompared.map(
      ({ name, paths }) => `Not compared in ${name}: ${paths.map(formatPath).join(", ")}`,
    );
    process.stderr.write(toText([NOT_VALIDATED, ...lines]));
    return applyPlan(context, plan, "apply");
  }

  const warnings = entries.flatMap((entry) =>
    entry.unavailable
      .filter((at) => !includesPath([SIGNING_SECRET], at))
      .map((at): Remark => [
        [...pathOfOwner(entry.parent), entry.id, ...at],
        `${describeUnset(entry, at)}, so the stored value stays and is not compared.`,
      ]),
  );
  process.stderr.write(toText(locate(warnings).map((warning) => `Warning: ${path}: ${warning}`)));
  const warnOfFilter = createFilterWarner(options);
  for (const change of plan.changes) {
    if (change.action === "delete") continue;
    process.stderr.write(describeWarnings(change.name, change.warnings));
    if (change.action === "update" && change.before.filter === change.after.filter) continue;
    if (includesPath(change.wanted.hidden ?? [], ["filter"])) continue;
    await warnOfFilter(change.name, change.after.filter);
    await warnOfUnorderedSources(options, change.after);
  }
  return applyPlan(context, plan, "apply");
}

/** Plans the changes. If the token may not have them validated, a dry run compares what the token can read. */
async function planOrCompare(
  { client, options }: Context<ApplyOptions>,
  request: PlanRequest,
): Promise<{ readonly plan: Plan; readonly isValidated: boolean }> {
  try {
    return { plan: await planChanges(client, request), isValidated: true };
  } catch (error) {
    const reason = weirErrorOf(error)?.reason;
    if (!options.dryRun || (reason !== "SCOPE_MISSING" && reason !== "TOKEN_READ_ONLY")) throw error;
    return { plan: await planChanges(client, { ...request, comparesOnly: true }), isValidated: false };
  }
}

/** Only a name in upper case is repeated, because any other may be a secret that was written in its place. */
function describeUnset({ variables }: Entry, path: Path): string {
  const name = variables.get(formatPath(path))!;
  return `The environment variable ${/^[A-Z\d_]+$/.test(name) ? `${name} ` : ""}is not set, or is empty`;
}
