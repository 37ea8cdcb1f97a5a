import { clone, getOption } from "@bufbuild/protobuf";
import { reflect, type ReflectMessage } from "@bufbuild/protobuf/reflect";
import { isFifoQueue } from "#core/subscriptions/urls.ts";
import { field_behavior, FieldBehavior } from "#gen/weir/v1/options_pb.ts";
import { type Subscription, SubscriptionSchema } from "#gen/weir/v1/subscription_pb.ts";
import { hasExpect } from "../expectations/message.ts";
import { type RequestFields } from "../rpc/fields/fields.ts";
import { pathsOf, readUpdateMask } from "../rpc/fields/update-mask.ts";

const { name, etag } = SubscriptionSchema.field;
const KINDS = SubscriptionSchema.oneofs.find((oneof) => oneof.name === "destination")!.fields;
const COMMON = SubscriptionSchema.fields.filter((field) => ![name, etag, ...KINDS].includes(field));

/** The paths that a mask can select. */
const WRITABLE: readonly string[] = [...COMMON, ...KINDS].flatMap(pathsOf);

/**
 * Returns `current` with the fields of `changes` that the mask selects. Adds a violation for each path that cannot be
 * written, and for each change to a field that deliveries depend on.
 */
export function applyUpdateMask(
  current: Subscription,
  changes: Subscription,
  mask: readonly string[],
  fields: RequestFields,
): Subscription {
  const otherKinds = KINDS.map((field) => field.name).filter((kind) => kind !== current.destination.case);
  const immutable = (field: string): void =>
    fields.check(`subscription.${field}`, "This cannot be changed. Create a new subscription instead.");
  const selects = readUpdateMask(mask, WRITABLE, fields);
  for (const kind of otherKinds) {
    if (changes.destination.case === kind || mask.some((given) => given.split(".")[0] === kind))
      immutable(kind);
  }

  const [wanted, merged] = [clone(SubscriptionSchema, changes), clone(SubscriptionSchema, current)];
  for (const path of WRITABLE.filter((each) => !otherKinds.includes(each.split(".")[0]!))) {
    const [source, field] = locate(wanted, path);
    const isSet = source.isSet(field);
    if (!selects(path, isSet)) continue;
    const isImmutable = getOption(field, field_behavior) === FieldBehavior.IMMUTABLE;
    // An unspecified enum value means "as it is", because it cannot change anyway.
    if (isImmutable && field.fieldKind === "enum" && !isSet) continue;
    // A subscription to a FIFO queue is ordered without having asked for it.
    if (path === "ordered" && !isSet && isFifoQueue(current.destination)) continue;
    const [target] = locate(merged, path);
    if (isImmutable && target.get(field) !== source.get(field)) immutable(path);
    if (isSet) target.set(field, source.get(field));
    else target.clear(field);
  }
  if (hasExpect(merged) !== hasExpect(current)) immutable("expect");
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
  let parent = reflect(SubscriptionSchema, subscription);
  for (const name of names.slice(0, -1)) {
    const field = fieldOf(parent, name);
    const inner = parent.get(field) as ReflectMessage;
    parent.set(field, inner);
    parent = inner;
  }
  return [parent, fieldOf(parent, names.at(-1)!)];
}
