import { findPayloadWarning } from "../../lib/frontend/event-types/payload-warning.ts";
import { createWeirClient, tenantIdIn } from "../../sdk/index.ts";
import { connect, type ConnectionOptions } from "../command/connection.ts";
import { warnOfUnknownTypes } from "../event-types/unknown-types.ts";

const TIMEOUT_MS = 5_000;

/**
 * Warns on standard error if a subscription's filter names an unknown type, or does not fit the payloads of recent events. It
 * says nothing about what it cannot read, because the command works without that.
 */
export async function warnOfFilter(
  options: ConnectionOptions,
  subscription: string,
  filter: string,
): Promise<void> {
  await warnOfUnknownTypes(options, filter, { subscription });
  const { client } = connect(options, createWeirClient);
  const warning = await findPayloadWarning(client.search, filter, {
    tenant: tenantIdIn(subscription),
    signal: AbortSignal.timeout(TIMEOUT_MS),
  }).catch(() => undefined);
  if (warning !== undefined) process.stderr.write(`Warning: ${subscription}: ${warning}\n`);
}
