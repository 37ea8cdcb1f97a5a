import { createWeirEventTypeClient } from "../../sdk/event-types.ts";
import { unknownTypeWarnings } from "../../lib/frontend/event-types/unknown-types.ts";
import { connect, type ConnectionOptions, isTenant } from "../command/connection.ts";
import { withoutControls } from "../output/control-characters.ts";

const TIMEOUT_MS = 5_000;

/**
 * Warns on standard error about each unknown type that a filter names. If the catalogue cannot be read, it says nothing,
 * because the command works without it.
 *
 * @param use.subscription the name of the subscription that has the filter. For a tenant's, only public types are known.
 * @param use.found the types of the events that the filter has found, which are known too.
 */
export async function warnOfUnknownTypes(
  options: ConnectionOptions,
  filter: string,
  { subscription = "", found }: { readonly subscription?: string; readonly found?: ReadonlySet<string> } = {},
): Promise<void> {
  const { client } = connect(options, createWeirEventTypeClient);
  const warnings = await unknownTypeWarnings(client, filter, {
    isForTenant: isTenant(options) || subscription.startsWith("tenants/"),
    found,
    signal: AbortSignal.timeout(TIMEOUT_MS),
  }).catch(() => []);
  for (const warning of warnings) process.stderr.write(`Warning: ${withoutControls(warning)}\n`);
}
