import { type HandlerContext } from "@connectrpc/connect";
import { formatDeadLetterName } from "#core/dead-letters/name.ts";
import { type Circumstances, ERASED, explainNoDelivery, type Explanation } from "#core/deliveries/explain.ts";
import { formatEventName } from "#core/event-name.ts";
import { occurredAt } from "#core/event-time.ts";
import { type StoredEvent } from "#core/event.ts";
import { sourceIdIn } from "#core/sources/name.ts";
import { type EventKey, type EventLookup } from "#core/store/lookup.ts";
import { selectionOf } from "#core/subscriptions/selection.ts";
import { ALL_EVENTS, isVisible, type FullVisibility } from "#core/tenants/visibility.ts";
import { type ExplainDeliveryRequest } from "#gen/weir/v1/delivery_pb.ts";
import { ormRead } from "#postgres/db/orm.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type DeliveryView, findDeliveryOf } from "#postgres/deliveries/read.ts";
import { findErasedTime } from "#postgres/erasures/list.ts";
import { readVisibility } from "#postgres/event-types/public-types.ts";
import { factsByName } from "#postgres/journey/facts.ts";
import { findUnsuccessful, wasRecording } from "#postgres/journey/unsuccessful.ts";
import { isCatchingUpOn } from "#postgres/recoveries/catch-up.ts";
import { readPurges } from "#postgres/recoveries/purges.ts";
import { findKeptEvent } from "#postgres/retention/kept-events.ts";
import { findSubscription } from "#postgres/subscriptions/read.ts";
import { type SubscriptionRef } from "#postgres/subscriptions/restriction.ts";
import { notStored } from "../journey/not-found.ts";
import { readEventKey } from "../journey/request.ts";
import { createRequestFields } from "../rpc/fields/fields.ts";
import { found, requireDeliveries } from "../subscriptions/errors.ts";
import { readSubscriptionName } from "../subscriptions/names.ts";

/** The event and the subscription that ExplainDelivery is asked about. */
export interface Question {
  readonly ref: SubscriptionRef;
  readonly key: EventKey;
}

/** The store must be on `database`, so that an event is never seen before the deliveries that were created with it. */
interface Sources {
  readonly database: Database;
  readonly store: EventLookup;
  readonly signal: AbortSignal;
}

interface KnownEvent {
  readonly event: StoredEvent;
  readonly storedAt: bigint;
  /** It has expired, and is kept only for a delivery. */
  readonly isKept: boolean;
  readonly hasNamesakes: boolean;
}

/** @throws ConnectError listing every violation in the request. */
export function readQuestion(request: ExplainDeliveryRequest, context: HandlerContext): Question {
  const fields = createRequestFields();
  const ref = fields.take(readSubscriptionName(context, request.subscription, "subscription"));
  const key = readEventKey("event", request.event, request.time, fields);
  fields.throwIfInvalid();
  return { ref: ref!, key };
}

/**
 * Returns the delivery of an event to a subscription, or why there is none.
 *
 * @throws ConnectError SUBSCRIPTION_NOT_FOUND, or EVENT_NOT_FOUND unless the caller may see the event.
 */
export async function explain(sources: Sources, { ref, key }: Question): Promise<DeliveryView | Explanation> {
  const { database, signal } = sources;
  const reader = ref.restriction.tenant;
  const subscription = found(await findSubscription(database, ref, signal), ref);
  requireDeliveries(subscription);
  // If the reader is a tenant, this is its own visibility. It is read once, both to find the event and to explain it. With
  // two reads, the type could turn private in between, and the explanation would tell the tenant about a private type.
  const visibility = await readVisibility(ormRead(database, signal), subscription.tenant ?? undefined);
  const known = await findEvent(sources, key, reader === undefined ? ALL_EVENTS : visibility);
  if (known === undefined) {
    // Only the operator is told of an erasure or a dead letter with this name, because it could belong to any tenant.
    const answer = reader === undefined ? await explainUnstored(sources, subscription.key, key) : undefined;
    if (answer !== undefined) return answer;
    throw notStored({ name: formatEventName(key.source, key.id), time: key.time });
  }

  const { event, storedAt, isKept, hasNamesakes } = known;
  const exact = { ...key, time: occurredAt(event) };
  const delivery = await findDeliveryOf(database, subscription.key, exact, ref.restriction, signal);
  if (delivery !== undefined) return delivery;

  const mayBePurged = await readPurges(ormRead(database, signal), subscription, { haveExpired: isKept });
  const [record] = await findUnsuccessful(database, exact, ref, signal);
  // Whether an unsuccessful delivery would be on record. Those records are removed when their event expires,
  // even if a copy is kept.
  const isRecorded = !isKept && (await wasRecording(database, storedAt, signal));
  const circumstances: Circumstances = {
    filter: selectionOf(subscription),
    visibility,
    isOwnerless: reader === undefined && !isKept && (await isOwnerless(sources, event, visibility)),
    isLater: subscription.createdAt > storedAt,
    isCatchingUp: await isCatchingUpOn(ormRead(database, signal), subscription.key, exact.time),
    isChanged: subscription.updatedAt > storedAt,
    hasExpired: isKept,
    mayBePurged: mayBePurged({ occurredAt: exact.time, storedAt }),
    unsuccessful: record?.outcome ?? (isRecorded ? "NONE" : undefined),
  };
  const { reason, message } = explainNoDelivery(event, circumstances, reader);
  const sentences = [message];
  if (reader === undefined) sentences.push(...(await describeDuplicates(sources, exact)));
  if (hasNamesakes && key.time === undefined)
    sentences.push("Other events have the same name. To ask about one of them, give its time.");
  return { reason, message: sentences.join(" ") };
}

async function findEvent(
  { database, store, signal }: Sources,
  key: EventKey,
  visibility: FullVisibility,
): Promise<KnownEvent | undefined> {
  const stored = await store.get(key, visibility, signal);
  const event = stored?.event ?? (await findKeptEvent(database, key, visibility, signal));
  if (event === undefined) return undefined;
  const [record] = await store.findByName({ ...key, time: occurredAt(event) }, 1, visibility, signal);
  // The copy of an expired event does not say when it was stored.
  const storedAt = record?.storedAt ?? BigInt(event.acceptTime) * 1_000n;
  const isKept = stored === undefined;
  return { event, storedAt, isKept, hasNamesakes: !isKept && stored.otherTimes.length > 0 };
}

/**
 * Whether an event names this tenant, but the store does not list it as the tenant's. That happens in
 * OpenSearch if Weir 0.3, which accepted fewer tenant ids, indexed the event without a tenant.
 */
async function isOwnerless(
  { store, signal }: Sources,
  stored: StoredEvent,
  owner: FullVisibility,
): Promise<boolean> {
  const { event } = stored;
  if (owner.tenant === undefined || !isVisible(event, owner)) return false;
  const key = { source: event.source, id: event.id, time: occurredAt(stored) };
  return (await store.findByName(key, 1, owner, signal)).length === 0;
}

async function explainUnstored(
  { database, store, signal }: Sources,
  subscription: number,
  key: EventKey,
): Promise<DeliveryView | Explanation | undefined> {
  const isAsked = (time: bigint | undefined): boolean => key.time === undefined || time === key.time;
  // The list of erased events outlives the event and its kept copy.
  const time = await findErasedTime(database, formatEventName(key.source, key.id), signal);
  if (time !== undefined && isAsked(time))
    return (await findDeliveryOf(database, subscription, { ...key, time }, ALL_EVENTS, signal)) ?? ERASED;
  const { deadLetters } = await factsByName(database, store, { ...key, time: undefined }, signal);
  // A dead letter that was replayed explains nothing, because the replay decides what becomes of the event.
  const letter = deadLetters.find(({ replays, eventTime }) => replays === 0 && isAsked(eventTime));
  if (letter === undefined) return undefined;
  return {
    reason: "DEAD_LETTERED",
    message: `The event was dead-lettered (${letter.reason}), and only stored events are delivered. See ${formatDeadLetterName(letter.deadLetter)}.`,
  };
}

/**
 * Says so if the event was sent more than once. A producer that sent it again, corrected or for a new
 * subscription, expects a delivery, and needs to learn why there is none.
 */
async function describeDuplicates(
  { database, store, signal }: Sources,
  key: EventKey & { readonly time: bigint },
): Promise<readonly string[]> {
  const { duplicates } = await factsByName(database, store, key, signal);
  const own = duplicates.filter((each) => {
    const { id, eventTime } = each.first ?? each;
    return id === key.id && eventTime === key.time;
  });
  if (own.length === 0) return [];
  if (own.some(({ differs }) => differs))
    return [
      "The event was sent again with other content. Such a conflict is delivered only by a replay of its dead letter, which the event's journey shows.",
    ];
  // A source takes its events' ids from the provider, so its user cannot follow the advice to choose a new one.
  const fresh = own.some(({ first }) => first !== undefined) ? "idempotency key" : "id";
  const advice =
    sourceIdIn(key.source) === undefined
      ? `If you meant it as another event, give it a new ${fresh}.`
      : "Use a recovery instead.";
  return [`The event was sent again, but a duplicate is never delivered. ${advice}`];
}
