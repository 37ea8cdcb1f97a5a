import { expect, test } from "vitest";

import { formatEventName } from "#core/event-name.ts";

import { startDeliveryFixture } from "../deliveries/fixture.ts";
import { PAYLOADS } from "../event-store/payload-cases.ts";
import { publish, sql } from "../server/dead-letters/poison.ts";
import { erase, until } from "./fixture.ts";

test("subscriptions and erasures read payloads as people send them", async () => {
  await using fixture = await startDeliveryFixture();
  const { clients } = fixture;
  const subscription = await fixture.pull({}, { filter: "data.amount > 100 OR data.tag:new OR 90210" });
  const attributes = { specversion: "1.0", source: "/crm", type: "note", time: new Date().toISOString() };
  await publish(
    fixture.weir,
    Object.entries(PAYLOADS).map(([id, [mediaType, value]]) => ({
      headers: [
        ...Object.entries({ ...attributes, id }).map(([name, text]) => [`ce_${name}`, text] as const),
        ["content-type", mediaType] as const,
      ],
      value,
    })),
  );
  const search = async () => (await clients.search.searchEvents({ filter: 'source = "/crm"' })).events;
  await until(async () => (await search()).length === Object.keys(PAYLOADS).length);

  expect((await subscription.deliveries()).map(({ event }) => event).toSorted()).toEqual(
    ["cut-emoji", "form", "id-number", "id-string"].map((id) => formatEventName("/crm", id)),
  );

  // As Weir 0.3 stored it: a search sees no paths in it, so the negation finds it.
  await sql(fixture.weir, "update events.event set data_form = null, readable_data = null where id = 'nul'");
  expect((await erase(clients, "id = nul NOT data.note:*")).counts).toMatchObject({ events: 0n });

  await erase(clients, 'data.customer.email = "kim@example.com" OR data.email = "kim@example.com" OR 90210');
  const { events: left } = await clients.search.searchEvents({ filter: 'source = "/crm" datacontenttype:*' });
  expect(left.map(({ name }) => name).toSorted()).toEqual(
    ["binary", "latin1", "lines", "nan", "nul", "other-numbers", "xml"].map((id) =>
      formatEventName("/crm", id),
    ),
  );
}, 60_000);
