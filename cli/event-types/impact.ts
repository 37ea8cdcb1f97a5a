import { type Subscription, type WeirDeliveryClient } from "../../sdk/deliveries.ts";
import { formatEventTypeName, type WeirEventTypeClient } from "../../sdk/event-types.ts";
import { mayMatchType } from "../../sdk/event-types/may-match.ts";
import { tenantIdIn, weirErrorOf } from "../../sdk/index.ts";
import { readPages } from "../command/subcommand.ts";
import { formatCount, plural } from "../output/progress.ts";
import { type Definition } from "./definition.ts";

/** The services that `weir types` uses. */
export type TypesClient = WeirEventTypeClient & Pick<WeirDeliveryClient, "subscriptions">;

const MAX_NAMED = 10;

/**
 * Says for each type how many recent events would not match its schema, and which subscriptions get it. A call that
 * fails only makes a line, because pushing needs neither answer.
 */
export async function describeImpacts(
  client: TypesClient,
  definitions: readonly Definition[],
): Promise<ReadonlyMap<string, readonly string[]>> {
  const parents = definitions.some((each) => each.public) ? ["", "tenants/-"] : [""];
  let listing: Promise<Subscription[][]> | undefined;
  const impacts = new Map<string, readonly string[]>();
  for (const definition of definitions) {
    listing ??= Promise.all(parents.map((parent) => listSubscriptions(client, parent)));
    const receivers = await listing.then(
      (lists) => describeReceivers(definition, lists.flat()),
      explain("list the subscriptions"),
    );
    const mismatches = await describeMismatches(client, definition).catch(explain("check recent events"));
    impacts.set(definition.type, [mismatches, receivers]);
  }
  return impacts;
}

async function describeMismatches(
  { eventTypes }: TypesClient,
  { type, schema }: Definition,
): Promise<string> {
  const { checked, invalid, examples } = await eventTypes.checkEvents({
    name: formatEventTypeName(type),
    schema,
  });
  if (checked === 0) return "No stored events to check.";
  const count = `${formatCount(invalid)} of ${plural(checked, "recent event")} would not match`;
  return invalid === 0 ? `${count}.` : `Warning: ${count}, such as at ${examples[0]?.errors[0]}`;
}

async function listSubscriptions(client: TypesClient, parent: string): Promise<Subscription[]> {
  const { items } = await readPages(Infinity, async (page) => {
    const { subscriptions, nextPageToken } = await client.subscriptions.listSubscriptions({
      ...page,
      parent,
    });
    return [subscriptions, nextPageToken];
  });
  return [...items];
}

function describeReceivers(definition: Definition, subscriptions: readonly Subscription[]): string {
  const names = subscriptions
    .filter(
      ({ name, filter }) => (definition.public || !tenantIdIn(name)) && mayMatchType(filter, definition.type),
    )
    .map(({ name }) => name.replace(/^subscriptions\//, ""));
  if (names.length === 0) return "No subscription gets this type.";
  const more = names.length > MAX_NAMED ? `, and ${formatCount(names.length - MAX_NAMED)} more` : "";
  return `Subscriptions that can get this type: ${names.slice(0, MAX_NAMED).join(", ")}${more}`;
}

function explain(action: string): (cause: unknown) => string {
  return (cause) => {
    const error = weirErrorOf(cause);
    if (error === undefined) throw cause;
    return `Could not ${action}: ${error.message}`;
  };
}
