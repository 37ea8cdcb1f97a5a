/** @module-tag both-logs */
import { toJson } from "@bufbuild/protobuf";
import { timestampMs } from "@bufbuild/protobuf/wkt";
import { Code } from "@connectrpc/connect";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { type EventData, type StoredEvent } from "#core/event.ts";
import { formatEventName } from "#core/event-name.ts";
import { EventSchema } from "#gen/weir/v1/event_pb.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";

import { type EventSketch, openDatabase, sketchEvent } from "../../support/postgres/fixture.ts";
import { startWeir, type Weir } from "../../support/weir.ts";
import { type Clients, createClients, PROTOCOLS, rejectionOf } from "../../support/server/clients.ts";

let weir: Weir;
let token: string;
let database: Database;
let clients: Clients;
beforeAll(async () => {
  weir = await startWeir();
  token = await weir.token({ scope: "events.read" });
  database = openDatabase(weir.databaseUrl);
  clients = createClients(weir.baseUrl, token);
});
afterAll(async () => {
  await database[Symbol.asyncDispose]();
  await weir[Symbol.asyncDispose]();
});

/** Replaces all stored events, writing them as the persist role would. */
async function store(...events: readonly StoredEvent[]): Promise<void> {
  await database.pool.query("truncate events.event");
  await transaction(database, (tx) => insertEvents(tx, events));
}

const nameOf = ({ event }: StoredEvent): string => formatEventName(event.source, event.id);

describe("SearchEvents", () => {
  const timeAt = (seconds: number): string => new Date(Date.UTC(2026, 10, 20, 0, 0, seconds)).toISOString();
  // Offsets 0 to 22 across two partitions. Three events share each timestamp.
  const sketches: EventSketch[] = Array.from({ length: 23 }, (_, index) => ({
    id: `e${index}`,
    time: timeAt(Math.floor(index / 3)),
    partition: index % 2,
    offset: BigInt(index),
  }));
  const events = sketches.map(sketchEvent);
  const oldestFirst = events
    .toSorted(
      (a, b) =>
        a.event.time!.seconds - b.event.time!.seconds ||
        a.position.partition - b.position.partition ||
        Number(a.position.offset - b.position.offset),
    )
    .map(nameOf);

  beforeAll(() => store(...events));

  /** The names on every page, following the tokens. */
  async function pagesOf(orderBy: string, pageSize: number): Promise<string[][]> {
    const pages: string[][] = [];
    let pageToken = "";
    do {
      const page = await clients.search.searchEvents({ orderBy, pageSize, pageToken });
      pages.push(page.events.map(({ name }) => name));
      pageToken = page.nextPageToken;
    } while (pageToken !== "");
    return pages;
  }

  test.each([
    ["", oldestFirst.toReversed()],
    ["time desc", oldestFirst.toReversed()],
    [" time   desc ", oldestFirst.toReversed()],
    ["time", oldestFirst],
  ])(
    "with order %j returns each event once, breaking ties by partition and offset",
    async (orderBy, names) => {
      for (const pageSize of [1, 7, 22, 23, 24]) {
        const pages = await pagesOf(orderBy, pageSize);
        expect(pages.flat()).toEqual(names);
        expect(pages.map(({ length }) => length).slice(0, -1)).toEqual(pages.slice(1).map(() => pageSize));
      }
    },
  );

  test("returns no token on a full last page", async () => {
    expect((await clients.search.searchEvents({ pageSize: 23 })).nextPageToken).toBe("");
    expect((await clients.search.searchEvents({ pageSize: 22 })).nextPageToken).not.toBe("");
  });

  test("says on every page when the first was requested", async () => {
    const startedAt = Date.now();
    const { searchTime, nextPageToken: pageToken } = await clients.search.searchEvents({ pageSize: 3 });
    expect(timestampMs(searchTime!)).toBeGreaterThanOrEqual(startedAt);
    expect(timestampMs(searchTime!)).toBeLessThanOrEqual(Date.now());
    expect((await clients.search.searchEvents({ pageToken })).searchTime).toEqual(searchTime);
  });

  test("resumes at the same position after new events arrive", async () => {
    const { nextPageToken } = await clients.search.searchEvents({ pageSize: 3 });
    const late = sketchEvent({ id: "late", time: timeAt(60), offset: 100n });
    await transaction(database, (tx) => insertEvents(tx, [late]));
    try {
      const { events: second } = await clients.search.searchEvents({ pageSize: 3, pageToken: nextPageToken });
      expect(second.map(({ name }) => name)).toEqual(oldestFirst.toReversed().slice(3, 6));
    } finally {
      await database.pool.query("delete from events.event where id = 'late'");
    }
  });

  test("returns every field except the data", async () => {
    const accepted = sketchEvent({
      id: "whole",
      source: "/ä:b",
      type: "t",
      subject: "s",
      time: "2026-11-25T10:00:00.123456789+02:00",
      datacontenttype: "application/json",
      dataschema: "https://example.com/s",
      extensions: new Map([
        ["severitytext", "warn"],
        ["tags", "a, b,,c"],
      ]),
      data: new TextEncoder().encode('{"a":1}'),
      acceptTime: 1_796_000_000_123,
      partition: 2,
      offset: 2n ** 40n,
      topic: "events",
    });
    await transaction(database, (tx) => insertEvents(tx, [accepted]));
    const found = await clients.search.searchEvents({ pageSize: 1 });
    await database.pool.query("delete from events.event where id = 'whole'");
    expect(toJson(EventSchema, found.events[0]!)).toEqual({
      name: "events/%2F%C3%A4%3Ab:whole",
      cloudEvent: {
        id: "whole",
        source: "/ä:b",
        specVersion: "1.0",
        type: "t",
        attributes: {
          subject: { ceString: "s" },
          time: { ceTimestamp: "2026-11-25T08:00:00.123456789Z" },
          datacontenttype: { ceString: "application/json" },
          dataschema: { ceUri: "https://example.com/s" },
          severitytext: { ceString: "warn" },
          tags: { ceString: "a, b,,c" },
        },
      },
      receiveTime: new Date(1_796_000_000_123).toISOString(),
      severity: "SEVERITY_WARN",
      severityNumber: 13,
      tags: ["a", "b", "c"],
      dataSize: "7",
      position: { topic: "events", partition: 2, offset: String(2n ** 40n) },
      timeText: "2026-11-25T10:00:00.123456789+02:00",
      principal: "alice",
    });
  });

  test("caps the page size at 500 and defaults it to 50", async () => {
    const many = Array.from({ length: 501 }, (_, index) => sketchEvent({ offset: BigInt(index) }));
    await store(...many);
    try {
      expect((await clients.search.searchEvents({ pageSize: 2_147_483_647 })).events).toHaveLength(500);
      expect((await clients.search.searchEvents({})).events).toHaveLength(50);
    } finally {
      await store(...events);
    }
  });

  test.each(PROTOCOLS)("reports every violation at once, over %s", async (protocol) => {
    const { search } = createClients(weir.baseUrl, token, protocol);
    const request = { filter: 'typ = "a"', orderBy: "id", pageSize: -1, pageToken: "made-up" };
    const rejection = await rejectionOf(search.searchEvents(request));
    expect(rejection.code).toBe(Code.InvalidArgument);
    expect(rejection.violations.map(({ field, reason }) => `${field} ${reason}`).toSorted()).toEqual([
      "filter INVALID_FILTER",
      "order_by INVALID_ORDER_BY",
      "page_size INVALID_PAGE_SIZE",
      "page_token INVALID_PAGE_TOKEN",
    ]);
  });

  test("rejects a token that was modified or belongs to another order", async () => {
    const { nextPageToken } = await clients.search.searchEvents({ orderBy: "time", pageSize: 1 });
    const letter = nextPageToken[8] === "A" ? "B" : "A";
    const altered = `${nextPageToken.slice(0, 8)}${letter}${nextPageToken.slice(9)}`;
    for (const [orderBy, pageToken] of [
      ["", nextPageToken],
      ["time", altered],
      ["time", nextPageToken.slice(1)],
    ] as const) {
      const rejection = await rejectionOf(clients.search.searchEvents({ orderBy, pageToken }));
      expect(rejection).toMatchObject({ code: Code.InvalidArgument, reason: "INVALID_PAGE_TOKEN" });
      expect(rejection.violations.map(({ field }) => field)).toEqual(["page_token"]);
    }
  });

  test("supports Connect GET requests", async () => {
    const url = new URL(`${weir.baseUrl}/weir.v1.SearchService/SearchEvents`);
    url.search = new URLSearchParams({
      connect: "v1",
      encoding: "json",
      message: '{"pageSize":1}',
    }).toString();
    const response = await fetch(url, { headers: { authorization: `Bearer ${token}` } });
    const { events: found } = (await response.json()) as { events: { name: string }[] };
    expect(found.map(({ name }) => name)).toEqual(oldestFirst.slice(-1));
  });
});

describe("GetEvent", () => {
  const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
  const withData = (data: EventData | undefined): StoredEvent => {
    const stored = sketchEvent({ offset: 1n });
    return { ...stored, event: { ...stored.event, data } };
  };
  const plain = (data: Uint8Array): EventData => ({ bytes: data, protoType: undefined });

  test.each<[string, EventData | undefined, string | undefined]>([
    ["absent", undefined, undefined],
    ["empty", plain(bytes("")), "textData"],
    ["JSON, byte for byte", plain(bytes('{"n":1.0, "b":123456789012345678901}\r\n')), "textData"],
    ["text with a byte order mark", plain(bytes("\ufeffa")), "textData"],
    ["text with a NUL", plain(bytes("a\0b")), "textData"],
    ["invalid UTF-8", plain(new Uint8Array([0xff, 0xfe, 0x00])), "binaryData"],
    ["half a character", plain(new Uint8Array([0x61, 0xc3])), "binaryData"],
    ["a surrogate in UTF-8", plain(new Uint8Array([0xed, 0xa0, 0x80])), "binaryData"],
    [
      "a protobuf message",
      { bytes: new Uint8Array([8, 1]), protoType: "type.googleapis.com/a.B" },
      "protoData",
    ],
  ])("returns data that is %s", async (_, data, kind) => {
    const stored = withData(data);
    await store(stored);
    const { event } = await createClients(weir.baseUrl, token, "gRPC").search.getEvent({
      name: nameOf(stored),
    });
    const found = event?.cloudEvent?.data;
    expect(found?.case).toBe(kind);
    const value = found?.case === "protoData" ? found.value.value : found?.value;
    expect(typeof value === "string" ? bytes(value) : value).toEqual(data?.bytes);
    expect(event?.dataSize).toBe(BigInt(data?.bytes.length ?? 0));
    expect(event?.dataTypeUrl).toBe(data?.protoType ?? "");
    expect(found?.case === "protoData" ? found.value.typeUrl : undefined).toBe(data?.protoType);
  });

  test("a search previews the start of each text payload, if it is asked to", async () => {
    const cases = [
      [bytes('{"a":\n1}'), '{"a":\n1}'],
      [undefined, undefined],
      [bytes(""), ""],
      [bytes(`a${"😀".repeat(50_000)}`), `a${"😀".repeat(63)}`],
      [new Uint8Array([0x61, 0xc3]), undefined],
      [new Uint8Array([8, 1]), undefined],
    ] as const;
    await store(
      ...cases.map(([data], index) => {
        const stored = sketchEvent({ id: `e${index}`, offset: BigInt(index) });
        return { ...stored, event: { ...stored.event, data: data && plain(data) } };
      }),
    );
    const previews = async (withPreview: boolean) =>
      (await clients.search.searchEvents({ orderBy: "time", withPreview })).events.map(
        ({ dataPreview }) => dataPreview,
      );
    expect(await previews(true)).toEqual(cases.map(([, preview]) => preview));
    expect(await previews(false)).toEqual(cases.map(() => undefined));
  });

  test("returns a protobuf payload as binary data to a JSON client, even if it is valid text", async () => {
    const stored = withData({ bytes: bytes("\n\u0005hello"), protoType: "type.googleapis.com/a.B" });
    await store(stored);
    const { search } = createClients(weir.baseUrl, token, "Connect JSON");
    const { event } = await search.getEvent({ name: nameOf(stored) });
    expect(event?.cloudEvent?.data).toEqual({ case: "binaryData", value: bytes("\n\u0005hello") });
  });

  test("returns a protobuf payload to a JSON client as bytes with a separate type URL", async () => {
    const stored = withData({ bytes: new Uint8Array([8, 200]), protoType: "type.googleapis.com/a.B" });
    await store(stored);
    const { search } = createClients(weir.baseUrl, token, "Connect JSON");
    const { event } = await search.getEvent({ name: nameOf(stored) });
    expect(event?.cloudEvent?.data).toEqual({ case: "binaryData", value: new Uint8Array([8, 200]) });
    expect(event?.dataTypeUrl).toBe("type.googleapis.com/a.B");

    const url = new URL(`${weir.baseUrl}/weir.v1.SearchService/GetEvent`);
    const message = JSON.stringify({ name: nameOf(stored) });
    url.search = new URLSearchParams({ connect: "v1", encoding: "json", message }).toString();
    const response = await fetch(url, { headers: { authorization: `Bearer ${token}` } });
    expect(await response.json()).toMatchObject({ event: { cloudEvent: { binaryData: "CMg=" } } });
    url.search = "";
    const posted = await fetch(url, {
      method: "POST",
      body: message,
      headers: { authorization: `Bearer ${token}`, "content-type": "Application/JSON" },
    });
    expect(await posted.json()).toMatchObject({ event: { cloudEvent: { binaryData: "CMg=" } } });
  });

  test("returns the first accepted event with the times of the others, or any of them by time", async () => {
    const times = ["2026-11-20T00:00:00.000002Z", "2026-11-20T00:00:00.000001Z", "2026-11-19T00:00:00Z"];
    const stored = times.map((time, index) =>
      sketchEvent({
        id: "again",
        source: "/s",
        time,
        offset: BigInt(index),
        acceptTime: 1_796_000_000_000 + index,
      }),
    );
    await store(...stored);
    const name = "events/%2Fs:again";
    const first = await clients.search.getEvent({ name });
    expect(first.event?.timeText).toBe(times[0]);
    const at = (text: string, nanos: number) => ({ seconds: BigInt(Date.parse(text) / 1_000), nanos });
    const others = [at("2026-11-19T00:00:00Z", 0), at("2026-11-20T00:00:00Z", 1_000)];
    expect(first.otherTimes.map(({ seconds, nanos }) => ({ seconds, nanos }))).toEqual(others);

    // Times are compared to the microsecond; nanoseconds are ignored.
    const second = await clients.search.getEvent({ name, time: at("2026-11-20T00:00:00Z", 1_999) });
    expect(second.event?.timeText).toBe(times[1]);
    expect(second.otherTimes).toHaveLength(2);
    const rejection = await rejectionOf(
      clients.search.getEvent({ name, time: at("2026-11-18T00:00:00Z", 0) }),
    );
    expect(rejection).toMatchObject({ code: Code.NotFound, reason: "EVENT_NOT_FOUND" });
  });

  test.each(PROTOCOLS)("distinguishes missing events from invalid requests, over %s", async (protocol) => {
    const { search } = createClients(weir.baseUrl, token, protocol);
    for (const name of ["events/%2Fs:nowhere", "events/%00:%00"]) {
      const rejection = await rejectionOf(search.getEvent({ name }));
      expect(rejection).toMatchObject({ code: Code.NotFound, reason: "EVENT_NOT_FOUND" });
      expect(rejection.message).toContain(name);
    }
    const time = { seconds: 253_402_300_800n, nanos: 0 };
    // The JSON encoding cannot represent this time.
    const request = protocol === "Connect JSON" ? { name: "events/a" } : { name: "events/a", time };
    const rejection = await rejectionOf(search.getEvent(request));
    expect(rejection).toMatchObject({ code: Code.InvalidArgument, reason: "INVALID_NAME" });
    const fields = protocol === "Connect JSON" ? ["name"] : ["name", "time"];
    expect(rejection.violations.map(({ field }) => field)).toEqual(fields);
  });

  test.each([
    "",
    "events/",
    "events/:",
    "events/a:",
    "events/:b",
    "events/a:b:c",
    "event/a:b",
    "events/a b:c",
    "events/%zz:a",
    "events/%ff:a",
  ])("rejects the name %j", async (name) => {
    expect(await rejectionOf(clients.search.getEvent({ name }))).toMatchObject({ reason: "INVALID_NAME" });
  });
});
