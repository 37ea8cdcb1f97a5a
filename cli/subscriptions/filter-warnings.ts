import { findPayloadWarning, type Samples } from "../../lib/frontend/event-types/payload-warning.ts";
import { createWeirClient, tenantIdIn } from "../../sdk/index.ts";
import { connect, type ConnectionOptions } from "../command/connection.ts";
import { warnOfUnknownTypes } from "../event-types/unknown-types.ts";

const TIMEOUT_MS = 5_000;

/**
 * Returns what warns on standard error if a subscription's filter names an unknown type, or does not fit the payloads of recent
 * events. It says nothing about what it cannot read, because the command works without that. Similar filters share requests.
 */
export function createFilterWarner(
  options: ConnectionOptions,
): (subscription: string, filter: string) => Promise<void> {
  const { client } = connect(options, createWeirClient);
  const answers = new Map<string, readonly string[]>();
  const samples: Samples = new Map();
  return async (subscription, filter) => {
    await warnOfUnknownTypes(options, filter, { subscription, answers });
    const call = { tenant: tenantIdIn(subscription), signal: AbortSignal.timeout(TIMEOUT_MS) };
    const warning = await findPayloadWarning(client.search, filter, call, samples).catch(() => undefined);
    if (warning !== undefined) process.stderr.write(`Warning: ${subscription}: ${warning}\n`);
  };
}
