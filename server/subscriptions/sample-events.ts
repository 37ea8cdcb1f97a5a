import { randomUUID } from "node:crypto";
import { Code, type HandlerContext } from "@connectrpc/connect";
import { ALERT_SUBSCRIPTION, TEST_ALERT } from "#core/alerts/event.ts";
import { parseTimestamp } from "#core/encoding/timestamp.ts";
import { parseEventName } from "#core/event-name.ts";
import { formatEventTypeName, parseEventTypeName } from "#core/event-types/name.ts";
import { formatSubscriptionName, ownerOf } from "#core/subscriptions/name.ts";
import { SUBSCRIPTION_EVENT_PREFIX } from "#core/subscriptions/subscription.ts";
import { type OutgoingEvent } from "#core/subscriptions/template-fields.ts";
import { quote } from "#core/violations.ts";
import { TENANT_EXTENSION } from "#core/tenants/tenant.ts";
import { ormRead } from "#postgres/db/orm.ts";
import { findDescription } from "#postgres/event-types/descriptions.ts";
import { readVisibility } from "#postgres/event-types/public-types.ts";
import { requireScope } from "../auth/auth.ts";
import { type AdminContext } from "../context.ts";
import { invalidField, throwIfInvalid, toConnectError, valueOf } from "../rpc/errors.ts";

/**
 * Returns the event that a test or preview asks for: a stored one, a type's example, or else the test event.
 *
 * @param subscriptionId says who gets the event. A tenant's subscription gets only what that tenant sees, whoever asks.
 */
export type FindSample = (
  request: { readonly event: string; readonly eventType: string },
  subscriptionId: string,
  context: HandlerContext,
) => Promise<OutgoingEvent>;

export function createSampleFinder(server: AdminContext<"storeOn">): FindSample {
  const { adminDatabase: database, adminLimiter: withPermit } = server;
  const store = server.storeOn(database);
  async function stored(
    name: string,
    tenant: string | undefined,
    context: HandlerContext,
  ): Promise<OutgoingEvent> {
    const key = parseEventName(name);
    if (!key.ok) throwIfInvalid(key.violations.map((violation) => ({ ...violation, field: "event" })));
    const isStorable = key.ok && !(key.value.source + key.value.id).includes("\0");
    const found =
      isStorable &&
      (await withPermit(context, async (signal) =>
        store.get(key.value, await readVisibility(ormRead(database, signal), tenant), signal),
      ));
    if (found) return found.event;
    const message = `Event ${quote(name)} was not found. If it was just accepted, it may not be stored yet.`;
    throw toConnectError({ code: Code.NotFound, reason: "EVENT_NOT_FOUND", message });
  }

  async function example(
    given: string,
    tenant: string | undefined,
    context: HandlerContext,
  ): Promise<OutgoingEvent> {
    const name = given.startsWith("eventTypes/") ? given : formatEventTypeName(given);
    const type = valueOf(parseEventTypeName(name, "event_type"));
    const description = await withPermit(context, (signal) => findDescription(database, type, signal));
    if (description?.example && (tenant === undefined || description.public))
      return madeUp(type, description.example, tenant, "example");
    const message = `The event type ${quote(type)} has no example${tenant === undefined ? ". Add one, or name" : ", or is not public. Name"} a stored event instead.`;
    throw toConnectError({ code: Code.NotFound, reason: "EVENT_TYPE_NOT_FOUND", message });
  }

  return async ({ event, eventType }, subscriptionId, context) => {
    const [subscription, tenant] = [formatSubscriptionName(subscriptionId), ownerOf(subscriptionId)];
    if (event === "" && eventType === "")
      return madeUp(
        `${SUBSCRIPTION_EVENT_PREFIX}test`,
        JSON.stringify({ subscription, ...(ALERT_SUBSCRIPTION.test(subscription) && TEST_ALERT) }),
        tenant,
        subscription,
      );
    requireScope(context, "events.read");
    if (event !== "" && eventType !== "") {
      const description = "Give either event or event_type, not both.";
      throw invalidField("event_type", "INVALID_REQUEST", description);
    }
    return event === "" ? example(eventType, tenant, context) : stored(event, tenant, context);
  };
}

function madeUp(type: string, json: string, tenant: string | undefined, subject: string): OutgoingEvent {
  return {
    event: {
      id: randomUUID(),
      source: "/weir",
      type,
      subject,
      time: parseTimestamp(new Date().toISOString()),
      datacontenttype: "application/json",
      dataschema: undefined,
      extensions: new Map(tenant === undefined ? [] : [[TENANT_EXTENSION, tenant]]),
      data: { bytes: Buffer.from(json), protoType: undefined },
    },
  };
}
