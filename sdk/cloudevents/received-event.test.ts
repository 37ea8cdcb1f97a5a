import { expect, test } from "vitest";

import { recordEventStatement } from "../outbox.ts";
import { attributeOf } from "./read-message.ts";
import { fromNewEvent } from "./plain-event.ts";

const ORDER = { source: "/shop", id: "grün", extensions: {} };
const INVOICE = { source: "/billing", type: "invoice.created" };
const LINK = { causationid: "grün", weircausationsource: "/shop" };

test.each([
  ["nothing without a cause", {}, {}],
  // printf '/shop grün' | sha256sum
  [
    "a hash for a cause without a correlation id",
    { causedBy: ORDER },
    { ...LINK, correlationid: "ee6a4a3103127d0127546ed319d92031" },
  ],
  [
    "the cause's correlation id, but no other extension of it",
    { causedBy: { ...ORDER, extensions: { correlationid: "c", tenant: "acme" } } },
    { ...LINK, correlationid: "c" },
  ],
  [
    "the event's own correlation id, but not a copied cause",
    { causedBy: ORDER, extensions: { correlationid: "own", causationid: "earlier" } },
    { ...LINK, correlationid: "own" },
  ],
])("publishing and recording set %s", (_, given, expected) => {
  const message = fromNewEvent({ ...INVOICE, ...given });
  const names = Object.keys(message.attributes).filter((name) => name !== "time");
  expect(Object.fromEntries(names.map((name) => [name, attributeOf(message, name)]))).toEqual(expected);
  expect(JSON.parse(recordEventStatement({ ...INVOICE, ...given }).values[6]!)).toEqual(expected);
});

test.each([null, "events/%2Fshop:1", { webhookId: "msg_1", data: ORDER }, fromNewEvent(INVOICE)])(
  "a cause that is no received event is rejected (%#)",
  (causedBy) => {
    expect(() => fromNewEvent({ ...INVOICE, causedBy: causedBy as never })).toThrow(
      "causedBy needs an event",
    );
  },
);
