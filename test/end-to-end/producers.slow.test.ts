/** @module-tag kafka */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { type Event } from "#gen/weir/v1/event_pb.ts";
import { Summary } from "#gen/weir/v1/search_pb.ts";
import { kafkajs } from "#event-log/kafka/kafkajs/library.ts";

import { toPlainEvent } from "../../sdk/cloudevents/plain-event.ts";
import { type Run, startCommand } from "../support/cli/command.ts";
import { type DeliveryFixture, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { openDatabase } from "../support/postgres/fixture.ts";
import { httpRejectionOf } from "../support/server/clients.ts";
import { type HttpEvent, sketch, toBinaryMode, toStructured } from "../support/server/events.ts";

// Input as real producers send it, from the wire to the database and back.

let fixture: DeliveryFixture;
let token: string;
const folder = mkdtempSync(join(tmpdir(), "weir-producers-"));
beforeAll(async () => {
  fixture = await startDeliveryFixture({ env: { WEIR_TIME_REQUIRED: "false", WEIR_TIME_BEHIND: "12000d" } });
  token = await fixture.weir.token();
});
afterAll(async () => {
  rmSync(folder, { recursive: true });
  await fixture[Symbol.asyncDispose]();
});

const NOW = new Date().toISOString();
const soon = { timeout: 30_000, interval: 100 };

function post({ headers, body }: HttpEvent): Promise<Response> {
  const authorized = { ...headers, authorization: `Bearer ${token}` };
  // With a string as the body, fetch would add a content type.
  return fetch(`${fixture.weir.baseUrl}/v1/events`, {
    method: "POST",
    headers: authorized,
    body: Buffer.from(body),
  });
}

async function produce(
  ...messages: { headers?: Record<string, string>; value: string; partition?: number }[]
) {
  const { brokers, topic } = fixture.weir;
  const producer = new kafkajs.Kafka({
    brokers: brokers.split(","),
    logLevel: kafkajs.logLevel.NOTHING,
  }).producer();
  await producer.connect();
  try {
    for (const { headers = {}, value, partition = 0 } of messages) {
      // lib/event-log/kafka/kafkajs/library.ts patches kafkajs to take headers as a list.
      const message = { headers: Object.entries(headers) as never, key: null, value, partition };
      await producer.send({ topic, messages: [message] });
    }
  } finally {
    await producer.disconnect();
  }
}

function weir(...args: readonly string[]): Promise<Run> {
  return startCommand(args, { cwd: folder, env: { WEIR_URL: fixture.weir.baseUrl, WEIR_TOKEN: token } })
    .ended;
}

function send(files: Readonly<Record<string, string>>): Promise<Run> {
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text);
  return weir("send", ...Object.keys(files));
}

/** Waits until the source has this many stored events, and returns them with their data, newest first. */
async function stored(source: string, count = 1): Promise<Event[]> {
  const read = async (): Promise<Event[]> => {
    const all: Event[] = [];
    for await (const { events } of fixture.clients.search.exportEvents({ filter: `source = "${source}"` }))
      all.push(...events);
    return all;
  };
  await expect.poll(read, soon).toHaveLength(count);
  return read();
}

const plain = async (source: string) => toPlainEvent((await stored(source))[0]!);

async function untilDuplicates(name: string, count: number): Promise<void> {
  const duplicates = async (): Promise<unknown[]> => {
    const { stations } = await fixture.clients.search.getEventJourney({ name });
    return stations.filter(({ station }) => station.case === "duplicate");
  };
  await expect.poll(duplicates, soon).toHaveLength(count);
}

describe("the forms in the CloudEvents conformance suite", () => {
  test.each([
    ["text/plain; charset=us-ascii", "Hello!\n"],
    ["text/plain; charset=utf-8", "Hello, 🌎!\n"],
    ["application/json; charset=utf-8", '"Hello, 🌎!"\n'],
    ["application/json; charset=utf-8", '{"msg":"Hello, 🌎!"}\n'],
    ["application/json; charset=utf-8", '["Hello","🌎!"]\n'],
    ["application/xml; charset=utf-8", "<msg>Hello, 🌎!</msg>\n"],
  ])("no time, and %s data %j", async (datacontenttype, data) => {
    const source = `//conformance.example/${sketch().attributes["id"]}.yaml`;
    const { headers, body } = toBinaryMode(sketch({ source, time: undefined }, data));
    expect((await post({ headers: { ...headers, "content-type": datacontenttype }, body })).status).toBe(200);
    const [event] = await stored(source);
    expect(Object.keys(event!.cloudEvent!.attributes)).toEqual(["datacontenttype"]);
    expect(event!.cloudEvent!.data.value).toBe(data);
  });

  test("a time in 2018, in both modes over HTTP and Kafka", async () => {
    const extensions = { comexampleextension1: "value", comexampleextension2: '{"othervalue": 5}' };
    const [source, time, data] = [
      "/mycontext/subcontext",
      "2018-04-05T03:56:24Z",
      '{\n  "world": "hello"\n}',
    ];
    const event = () => sketch({ source, time, ...extensions }, data);
    const prefixed = (prefix: string): Record<string, string> => ({
      ...Object.fromEntries(
        Object.entries(event().attributes).map(([name, value]) => [prefix + name, value]),
      ),
      "content-type": "application/json; charset=utf-8",
    });
    const headers = { "content-type": "application/cloudevents+json; charset=UTF-8" };
    expect((await post({ headers: prefixed("ce-"), body: data })).status).toBe(200);
    expect((await post({ headers, body: toStructured(event()).body })).status).toBe(200);
    await produce({ headers: prefixed("ce_"), value: data }, { headers, value: toStructured(event()).body });
    for (const each of await stored(source, 4))
      expect(toPlainEvent(each)).toMatchObject({ time, extensions, data: { world: "hello" } });
  });
});

describe("an event without a time", () => {
  test("is stored and delivered once, and has no time wherever it is read", async () => {
    await using receiver = await startReceiver();
    const hook = await fixture.webhook({ url: receiver.url });
    const { source } = hook;
    const filter = `source = "${source}"`;
    const event = sketch({ id: "1", source, time: undefined });
    const name = `events/${encodeURIComponent(source)}:1`;
    for (const encode of [toStructured, toBinaryMode]) expect((await post(encode(event))).status).toBe(200);
    await produce(...[0, 1, 2].map((partition) => ({ partition, value: toStructured(event).body })));
    const [exported] = await stored(source);
    await untilDuplicates(name, 4);

    const { search, tail } = fixture.clients;
    const found = [
      exported,
      ...(await search.searchEvents({ filter })).events,
      (await search.getEvent({ name })).event,
    ];
    for await (const { message } of tail.tailEvents({ filter, start: { case: "last", value: 10 } })) {
      if (message.case !== "batch") continue;
      found.push(...message.value.events);
      break;
    }
    expect(found.map((each) => [each?.timeText, each?.cloudEvent?.attributes])).toEqual(
      Array.from({ length: 4 }, () => ["", {}]),
    );
    expect(toPlainEvent(exported!)).not.toHaveProperty("time");
    expect(JSON.parse((await weir("export", filter)).stdout)).toEqual(event.attributes);
    await hook.until("1", "DELIVERED");
    expect(receiver.requests.map(({ body }) => JSON.parse(String(body)) as unknown)).toEqual([
      event.attributes,
    ]);
  });

  test("sorts by its receive time", async () => {
    const at = (id: string, hours: number) =>
      sketch({ id, source: "/sorted", time: new Date(Date.now() + hours * 3_600_000).toISOString() });
    for (const event of [
      at("later", 1),
      at("earlier", -1),
      sketch({ id: "none", source: "/sorted", time: undefined }),
    ])
      await post(toStructured(event));
    expect((await stored("/sorted", 3)).map(({ cloudEvent }) => cloudEvent?.id)).toEqual([
      "later",
      "none",
      "earlier",
    ]);
  });
});

describe("a Kafka record", () => {
  test("is stored if it is a JSON event without headers", async () => {
    const { attributes } = sketch({ id: "name:db;lsn:100;txId:1", source: "/debezium", iodebeziumop: "c" });
    await produce({
      value: JSON.stringify({ ...attributes, iodebeziumxmin: null, data: { after: { pk: 1 } } }),
    });
    expect(await plain("/debezium")).toMatchObject({
      extensions: { iodebeziumop: "c" },
      data: { after: { pk: 1 } },
    });
  });

  test("is stored if it has ce_datacontenttype instead of content-type", async () => {
    const { attributes } = sketch({ source: "/spring", datacontenttype: "application/json" });
    const headers = Object.fromEntries(
      Object.entries(attributes).map(([name, value]) => [`ce_${name}`, value]),
    );
    await produce({ headers, value: '{"n":1}' });
    expect(await plain("/spring")).toMatchObject({ datacontenttype: "application/json", data: { n: 1 } });
  });
});

test("a source header with a percent escape is rejected with the way to write it", async () => {
  const { headers, body } = toBinaryMode(sketch());
  const response = await post({
    headers: { ...headers, "ce-source": "https://files.example/my%20folder" },
    body,
  });
  expect((await httpRejectionOf(response)).message).toMatch(/percent-decoded.*my%2520folder/);
});

describe("weir send", () => {
  const HEADER = "id,source,type,time";
  const json = (source: string) => ({ specversion: "1.0", id: "1", source, type: "t", time: NOW });

  test("stores files as spreadsheets and editors save them, and weir export gives their JSON back", async () => {
    const files = {
      "semicolons.csv": `id;source;type;time\n1;/semicolons;t;${NOW}\n`,
      "case.csv": `ID,Source,Type,Time\n1,/case,t,${NOW}\n`,
      "comma.csv": `${HEADER},\n1,/comma,t,${NOW},\n`,
      "rows.csv": `${HEADER}\n1,/rows,t,${NOW}\n,,,\n`,
      "space.csv": `${HEADER}\n1,/space,t,${NOW.replace("T", " ").replace("Z", "+00:00")}\n`,
      "timeless.csv": "id,source,type\n1,/timeless,t\n",
      "untyped.csv": `${HEADER},data\n1,/untyped,t,${NOW},"{""amount"":5}"\n`,
      "array.json": `${JSON.stringify([json("/array")])}\n`,
      "pretty.json": `${JSON.stringify({ ...json("/pretty"), data: { a: 1 } }, undefined, 1)}\n`,
    };
    expect(await send(files)).toMatchObject({ code: 0, stderr: "" });
    for (const name of Object.keys(files)) await stored(`/${name.split(".")[0]}`);
    const { stdout } = await weir("export", "--format", "readable", "source = /untyped OR source = /pretty");
    const lines = stdout.trimEnd().split("\n");
    expect(new Set(lines.map((line) => (JSON.parse(line) as { data: unknown }).data))).toEqual(
      new Set([{ amount: 5 }, { a: 1 }]),
    );
  });

  test("stores the first of two conflicting rows, and reports the second", async () => {
    const run = await send({
      "conflict.csv": `${HEADER},data\n1,/conflict,t,${NOW},first\n1,/conflict,t,${NOW},second\n`,
    });
    expect(run).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/^conflict.csv:3: .*different content/) as string,
    });
    expect(await plain("/conflict")).toMatchObject({ dataText: "first" });
  });

  test("stores data that is wrongly declared as JSON, with a warning", async () => {
    const run = await send({
      "wrong.csv": `${HEADER},datacontenttype,data\n1,/wrong,t,${NOW},application/json,{not json\n`,
    });
    expect(run).toMatchObject({ code: 0, stderr: expect.stringContaining("is not JSON") as string });
    expect(await plain("/wrong")).toMatchObject({ dataText: "{not json" });
  });

  test("stores history in the partition of its month, and names the setting for older events", async () => {
    const run = await send({
      "old.csv": `${HEADER}\n1,/old,t,2025-12-01T00:00:00Z\n2,/old,t,1980-01-01T00:00:00Z\n`,
    });
    expect(run).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/old.csv:3: .*WEIR_TIME_BEHIND/) as string,
    });
    await stored("/old");
    await using db = openDatabase(fixture.weir.databaseUrl);
    // If a reader delays the partition, the row is moved there within a minute.
    const rows = async () => (await db.pool.query("select source from events.event_2025_12")).rows;
    await expect.poll(rows, { timeout: 80_000 }).toEqual([{ source: "/old" }]);
    const request = { filter: "source = /old", summaries: [Summary.HISTOGRAM] };
    const { buckets } = (await fixture.clients.search.searchEvents(request)).histogram!;
    expect(buckets.reduce((sum, { count }) => sum + count, 0n)).toBe(1n);
  }, 100_000);
});
