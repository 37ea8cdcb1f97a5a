import { expect } from "vitest";

import { formatEventName } from "#core/event-name.ts";
import { type Erasure } from "#gen/weir/admin/v1/erasure_pb.ts";

import { type DeliveryFixture } from "../deliveries/fixture.ts";
import { PAYLOADS } from "../event-store/payload-cases.ts";
import { type Clients } from "../server/clients.ts";
import { publish } from "../server/poison.ts";
import { until, untilCompleted } from "./fixture.ts";

/** An event's media type, payload and further attributes. */
type Case = readonly [datacontenttype: string, data: Buffer, attributes?: Readonly<Record<string, string>>];

const json = (value: unknown, attributes = {}): Case => [
  "application/json",
  Buffer.from(JSON.stringify(value)),
  attributes,
];

const ABOUT_LOU: Readonly<Record<string, Case>> = {
  lower: json({ customer: { email: "lou@example.com" } }),
  mixed: json({ customer: { email: "Lou@Example.com" } }),
  key: json({ members: { "lou@example.com": "admin" } }),
  nested: json({ body: JSON.stringify({ text: "Contact:\nlou@example.com" }) }),
  percent: json({ url: "/bye?email=lou%40example.com" }),
  japanese: json({ text: "連絡先はlou@example.comです" }),
  repeated: ["application/json", Buffer.from('{"to":"lou@example.com","to":"nobody"}')],
  subject: json({}, { subject: "users/LOU@example.com" }),
  extension: json({}, { actor: "lou@example.com" }),
};

const ABOUT_OTHERS: Readonly<Record<string, Case>> = {
  malou: json({ email: "malou@example.com" }),
  "mary-lou": json({ email: "mary.lou@example.com" }),
  compressed: ["application/gzip", Buffer.from([0x1f, 0x8b, 8, 0, 0xff])],
};

/** Starts an erasure by text that may cancel deliveries, or its dry run, and returns it once it has completed. */
export async function eraseContaining(
  clients: Clients,
  containing: { readonly text: string; readonly filter?: string },
  dryRun = false,
): Promise<Erasure> {
  const { erasure } = await clients.erasures.startErasure({ containing, dryRun, cancelDeliveries: true });
  return untilCompleted(clients, erasure!.name);
}

/** Checks that an erasure by text finds it however it is written, and spares the rest. Both event stores must pass. */
export async function expectSpellingsErased({ weir, clients }: DeliveryFixture): Promise<void> {
  const cases: Readonly<Record<string, Case>> = { ...PAYLOADS, ...ABOUT_LOU, ...ABOUT_OTHERS };
  const common = { specversion: "1.0", source: "/spelled", type: "note", time: new Date().toISOString() };
  await publish(
    weir,
    Object.entries(cases).map(([id, [mediaType, value, attributes]]) => ({
      headers: [
        ...Object.entries({ ...common, ...attributes, id }).map(
          ([name, text]) => [`ce_${name}`, text] as const,
        ),
        ["content-type", mediaType] as const,
      ],
      value,
    })),
  );
  const filter = "source = /spelled";
  const whole = async () =>
    (await clients.search.searchEvents({ filter })).events
      .flatMap(({ cloudEvent, eraseTime }) => (eraseTime === undefined ? cloudEvent!.id : []))
      .toSorted();
  await until(async () => (await whole()).length === Object.keys(cases).length);

  const plan = await eraseContaining(clients, { text: "lou@example.com", filter }, true);
  const counts = {
    events: 9n,
    nearMisses: 2n,
    unexaminedPayloads: 2n,
    examinedEvents: BigInt(Object.keys(cases).length),
  };
  expect(plan).toMatchObject({ dryRun: true, byText: true, counts });
  expect(plan.examples.toSorted()).toEqual(
    Object.keys(ABOUT_LOU)
      .map((id) => formatEventName("/spelled", id))
      .toSorted(),
  );
  expect(plan.nearMissExamples.toSorted()).toEqual(
    ["malou", "mary-lou"].map((id) => formatEventName("/spelled", id)),
  );
  expect(plan.unexaminedExamples).toContain(formatEventName("/spelled", "compressed"));
  expect(await whole()).toHaveLength(Object.keys(cases).length);

  const [lou] = await Promise.all([
    eraseContaining(clients, { text: "lou@example.com" }),
    eraseContaining(clients, { text: "90210", filter: `${filter} id != other-numbers` }),
  ]);
  expect(lou).toMatchObject({ dryRun: false, counts: { events: 9n, nearMisses: 2n } });
  const kim = await eraseContaining(clients, { text: "KIM@example.com", filter });
  expect(kim.counts).toMatchObject({ events: 11n, unexaminedPayloads: 1n });
  expect(await whole()).toEqual(["compressed", "malou", "mary-lou", "other-numbers"]);
}
