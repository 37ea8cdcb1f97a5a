import { type Timestamp } from "@bufbuild/protobuf/wkt";

import { type Context } from "../command/admin.ts";
import { type PlanOptions, runPlan } from "../command/subcommand.ts";
import { plural } from "../output/progress.ts";

/** The options of `weir outbox resend`. */
export interface ResendOptions extends PlanOptions {
  readonly since: Timestamp;
}

/** Runs `weir outbox resend`, and returns its exit code. */
export async function resend(context: Context<ResendOptions>, parent: string): Promise<number> {
  const plan = await resendAll(context, parent, true);
  const text =
    describe("Would resend", plan) + plan.warnings.map((warning) => `Warning: ${warning}\n`).join("");
  // Even a resend of nothing clears the problem OUTBOX_EVENTS_LOST, which would otherwise stay for ever.
  const isEmpty = plan.resent === 0n && !context.options.yes;
  return runPlan(context, { response: plan, text, isEmpty }, "resend", async () => {
    const run = await resendAll(context, parent, false).catch((error: unknown) => {
      process.stderr.write(
        "Some entries may not have been resent. It is safe to run the command again with the same time.\n",
      );
      throw error;
    });
    await context.print([run], describe("Resent", run));
  });
}

/** Returns the first response, with the counts of all pages. */
async function resendAll(
  { client, options: { since } }: Context<ResendOptions>,
  parent: string,
  dryRun: boolean,
) {
  const total = await client.outboxes.resendOutboxEntries({ parent, since, dryRun });
  while (total.nextPageToken !== "") {
    const page = await client.outboxes.resendOutboxEntries({
      parent,
      since,
      dryRun,
      pageToken: total.nextPageToken,
    });
    for (const count of ["resent", "erased", "expired", "deadLettered"] as const) total[count] += page[count];
    total.nextPageToken = page.nextPageToken;
  }
  return total;
}

function describe(
  verb: string,
  { resent, erased, expired, deadLettered }: Awaited<ReturnType<typeof resendAll>>,
): string {
  const letters = deadLettered === 0n ? "" : `, ${deadLettered} dead-lettered`;
  const leftOut =
    erased + expired + deadLettered === 0n
      ? ""
      : `Left out: ${erased} erased, ${expired} older than the retention${letters}.\n`;
  return `${verb} ${plural(Number(resent), "entry", "entries")}. Events that Weir already has are not delivered again.\n${leftOut}`;
}
