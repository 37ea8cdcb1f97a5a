import { clone } from "@bufbuild/protobuf";
import { reflect, type ReflectMessage } from "@bufbuild/protobuf/reflect";
import { quote, type ViolationCollector } from "#core/violations.ts";
import { type Subscription, SubscriptionSchema } from "#gen/weir/v1/subscription_pb.ts";

const WRITABLE: readonly string[] = [
  "description",
  "filter",
  "ordered",
  "retry.delays",
  "retry.retry_statuses",
  "retry.retry_all_statuses",
  "webhook.url",
  "webhook.headers",
  "webhook.format",
  "webhook.signature",
  "webhook.timeout",
  "webhook.max_in_flight",
  "webhook.max_per_second",
  "webhook.handshake",
  "webhook.template",
  "webhook.secret_url",
  "webhook.oauth.token_url",
  "webhook.oauth.client_id",
  "webhook.oauth.client_secret",
  "webhook.oauth.scope",
  "webhook.tls.ca",
  "webhook.tls.client_certificate",
  "webhook.tls.client_key",
  "pull.lease",
  "pull.coalesce",
];

/**
 * Returns `current` with the masked fields of `changes` (AIP-134). An empty mask selects the fields that are set. Adds a
 * violation for each path that cannot be written, and for each change to a field that deliveries depend on.
 */
export function applyUpdateMask(
  current: Subscription,
  changes: Subscription,
  mask: readonly string[],
  violations: ViolationCollector,
): Subscription {
  const kind = current.destination.case;
  const otherKind = kind === "webhook" ? "pull" : "webhook";
  const immutable = (field: string): void =>
    violations.add(
      `subscription.${field}`,
      "INVALID_REQUEST",
      "This cannot be changed. Create a new subscription instead.",
    );
  const covers = (given: string, path: string): boolean =>
    given === "*" || given === path || path.startsWith(`${given}.`);
  for (const given of mask) {
    if (!WRITABLE.some((path) => covers(given, path)))
      violations.add(
        "update_mask",
        "INVALID_REQUEST",
        `${quote(given)} cannot be updated. Use: ${WRITABLE.join(", ")}.`,
      );
  }
  if (changes.destination.case === otherKind || mask.some((given) => given.split(".")[0] === otherKind))
    immutable(otherKind);

  const [wanted, merged] = [clone(SubscriptionSchema, changes), clone(SubscriptionSchema, current)];
  for (const path of WRITABLE.filter((each) => !each.startsWith(otherKind))) {
    const [source, field] = locate(wanted, path);
    const isSet = source.isSet(field);
    if (mask.length === 0 ? !isSet : !mask.some((given) => covers(given, path))) continue;
    // An unspecified signature means "as it is", because it cannot change anyway.
    if (path === "webhook.signature" && !isSet) continue;
    const [target] = locate(merged, path);
    const isImmutable = path === "ordered" || path === "webhook.signature" || path === "pull.coalesce";
    if (isImmutable && target.get(field) !== source.get(field)) immutable(path);
    if (isSet) target.set(field, source.get(field));
    else target.clear(field);
  }
  return merged;
}

/** The message that holds the last field of a path, and that field. Adds the messages on the way that are not set. */
function locate(
  subscription: Subscription,
  path: string,
): [ReflectMessage, ReflectMessage["fields"][number]] {
  const fieldOf = (message: ReflectMessage, name: string) =>
    message.fields.find((field) => field.name === name)!;
  const names = path.split(".");
  let holder = reflect(SubscriptionSchema, subscription);
  for (const name of names.slice(0, -1)) {
    const field = fieldOf(holder, name);
    const inner = holder.get(field) as ReflectMessage;
    holder.set(field, inner);
    holder = inner;
  }
  return [holder, fieldOf(holder, names.at(-1)!)];
}
