import { createWeirEventTypeClient } from "../../sdk/event-types.ts";
import { typesNamedIn, unknownTypeWarnings } from "../../lib/frontend/event-types/unknown-types.ts";
import { connect, type ConnectionOptions, isTenant } from "../command/connection.ts";
import { withoutControls } from "../output/control-characters.ts";

const TIMEOUT_MS = 5_000;

/**
 * Warns on standard error about each unknown type that a filter names. If the catalogue cannot be read, it says nothing,
 * because the command works without it.
 *
 * @param use.subscription the name of the subscription that has the filter. For a tenant's, only public types are known.
 * @param use.found the types of the events that the filter has found, which are known too.
 * @param use.answers lets the calls for many filters that name the same types share their warnings.
 */
export async function warnOfUnknownTypes(
  options: ConnectionOptions,
  filter: string,
  {
    subscription = "",
    found,
    answers = new Map(),
  }: {
    readonly subscription?: string;
    readonly found?: ReadonlySet<string>;
    readonly answers?: Map<string, readonly string[]>;
  } = {},
): Promise<void> {
  const isForTenant = isTenant(options) || subscription.startsWith("tenants/");
  const key = JSON.stringify([isForTenant, typesNamedIn(filter).map(({ text }) => text)]);
  if (!answers.has(key)) {
    const { client } = connect(options, createWeirEventTypeClient);
    const signal = AbortSignal.timeout(TIMEOUT_MS);
    answers.set(
      key,
      await unknownTypeWarnings(client, filter, { isForTenant, found, signal }).catch(() => []),
    );
  }
  for (const warning of answers.get(key)!) process.stderr.write(`Warning: ${withoutControls(warning)}\n`);
}
