import {
  create,
  type DescField,
  type DescMessage,
  isFieldSet,
  isMessage,
  type MessageInitShape,
  toBinary,
  toJson,
} from "@bufbuild/protobuf";
import { isReflectList, isReflectMessage, reflect, type ReflectMessage } from "@bufbuild/protobuf/reflect";
import type { Duration, Timestamp } from "@bufbuild/protobuf/wkt";
import { expandLists } from "../../lib/core/filter/expand-lists.ts";
import { checkKeys } from "../checks.ts";
import {
  type CreateSubscriptionRequest,
  CreateSubscriptionRequestSchema,
  type PullSchema,
  RetryPolicySchema,
  type Subscription,
  SubscriptionSchema,
} from "../gen/weir/v1/subscription_pb.ts";
import { type TemporalTime } from "../instant.ts";
import { normalizeRequest } from "../rpc/request.ts";
import { isTime } from "../rpc/times.ts";

const KEYS = [
  "description",
  "filter",
  "ordered",
  "retry",
  "delay",
  "lateAfter",
  "expectEvery",
  "failureEvents",
] as const;

/** The writable fields of a pull subscription. A field that is left out is neither compared nor updated. */
export interface SubscriptionSettings extends Pick<
  MessageInitShape<typeof SubscriptionSchema>,
  (typeof KEYS)[number]
> {
  /** The lease and the limits. Default: a pull destination with Weir's defaults. */
  readonly destination?:
    | { readonly case: "pull"; readonly value: MessageInitShape<typeof PullSchema> }
    | undefined;
  /** A new subscription also gets the stored events from this time on. It has no effect on an existing subscription. */
  readonly startTime?: Date | TemporalTime | Timestamp | undefined;
}

/** A subscription as a program has declared it. */
export interface Declaration {
  readonly name: string;
  /** The request that creates the subscription. */
  readonly request: CreateSubscriptionRequest;
  /** The fields that the program has given, including fields that it has set to false, zero or "". */
  readonly paths: readonly FieldPath[];
}

type FieldPath = readonly DescField[];

/** Reads the arguments of `ensureSubscription`. Throws a TypeError for an unknown key at any depth. */
export function readDeclaration(idOrName: string, settings: SubscriptionSettings): Declaration {
  if (typeof idOrName !== "string") throw new TypeError("name must be a string");
  checkKeys(settings, [...KEYS, "destination", "startTime"]);
  const { startTime, destination = { case: "pull", value: {} }, ...fields } = settings;
  checkKeys(destination, ["case", "value"]);
  if (destination.case !== "pull" || !destination.value)
    throw new TypeError(
      'destination must be { case: "pull", value: { … } }. To declare a webhook or a queue, use `weir subscriptions apply`.',
    );
  const paths = givenPaths(SubscriptionSchema, { ...fields, pull: destination.value });
  const name = idOrName.includes("/") ? idOrName : `subscriptions/${idOrName}`;
  const parts = name.split("/");
  const init = {
    parent: parts.slice(0, -2).join("/"),
    subscriptionId: parts.at(-1)!,
    subscription: { ...fields, destination } as Subscription,
    // normalizeRequest converts a Date or a Temporal time.
    startTime: startTime as Timestamp,
  };
  const schema = CreateSubscriptionRequestSchema;
  const request = create(schema, normalizeRequest(schema, init));
  // Encoding throws for a value of the wrong type. Inside a call, that error would look like an outage, and be retried.
  toJson(schema, request);
  toBinary(schema, request);
  return { name, paths, request: { ...request, subscription: withoutZeroLimits(request.subscription!) } };
}

/** A declaration turns a time limit off with zero, but the API does so by leaving the field unset. */
function withoutZeroLimits({ lateAfter, expectEvery, retry, ...rest }: Subscription): Subscription {
  const unlessZero = (limit?: Duration): Duration | undefined =>
    Number(limit?.seconds) || limit?.nanos ? limit : undefined;
  return {
    ...rest,
    lateAfter: unlessZero(lateAfter),
    expectEvery: unlessZero(expectEvery),
    retry: retry && { ...retry, maxAge: unlessZero(retry.maxAge) },
  };
}

function givenPaths(schema: DescMessage, given: object): FieldPath[] {
  if (!isMessage(given, schema))
    checkKeys(
      given,
      schema.fields.map(({ localName }) => localName),
    );
  return schema.fields.flatMap((field) => {
    const value = (given as Record<string, unknown>)[field.localName];
    if (value === undefined || value === null || (isMessage(given, schema) && !isFieldSet(given, field)))
      return [];
    // An empty list stands for the default schedule, which only the server knows.
    if (field === RetryPolicySchema.field.delays && (value as unknown[]).length === 0) return [];
    if (field.fieldKind !== "message" || isTime(field.message)) return [[field]];
    return givenPaths(field.message, value).map((path) => [field, ...path]);
  });
}

/** The given fields that have another value in `actual`, as the paths of an update mask. */
export function findDifferences({ request, paths }: Declaration, actual: Subscription): string[] {
  const differences = paths
    .filter((path) => comparableAt(request.subscription!, path) !== comparableAt(actual, path))
    .map((path) => path.map(({ name }) => name).join("."));
  return actual.destination.case === "pull" ? differences : ["pull", ...differences];
}

/** A field's value as Weir stores it: durations in whole milliseconds, statuses as a set, and a filter's lists with OR. */
function comparableAt(subscription: Subscription, path: FieldPath): string {
  if (path[0] === SubscriptionSchema.field.filter) return expandLists(subscription.filter);
  let value: unknown = reflect(SubscriptionSchema, subscription);
  for (const field of path) value = (value as ReflectMessage).get(field);
  const items = (isReflectList(value) ? [...value] : [value]).map((item) => {
    if (!isReflectMessage(item)) return String(item);
    const { seconds, nanos } = item.message as Duration;
    return String(Math.ceil(Number(seconds) * 1_000 + nanos / 1_000_000));
  });
  return (
    path.at(-1) === RetryPolicySchema.field.retryStatuses ? [...new Set(items)].toSorted() : items
  ).join();
}
