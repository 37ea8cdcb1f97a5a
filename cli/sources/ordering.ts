import { createWeirAdminClient } from "../../sdk/admin.ts";
import { type Subscription } from "../../sdk/deliveries.ts";
import { orderingWarnings } from "../../lib/frontend/sources/ordering.ts";
import { connect, type ConnectionOptions } from "../command/connection.ts";

const TIMEOUT_MS = 5_000;
const ADVICE = "Give those that belong together one subject: weir sources update ID --subject-from LOCATION";

/** Warns on standard error about each source whose events an ordered subscription cannot order. */
export async function warnOfUnorderedSources(
  options: ConnectionOptions,
  { ordered, filter }: Subscription,
): Promise<void> {
  if (!ordered) return;
  const { client } = connect(options, createWeirAdminClient);
  for (const warning of await orderingWarnings(client, filter, AbortSignal.timeout(TIMEOUT_MS)))
    process.stderr.write(`Warning: ${warning} ${ADVICE}\n`);
}
