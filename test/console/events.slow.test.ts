import { text } from "node:stream/consumers";

import { type Page } from "playwright-core";
import { beforeEach, describe, expect, test } from "vitest";

import { createWeirClient, parseCloudEvent, Stage } from "../../sdk/index.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { createClients } from "../support/server/clients.ts";
import { button } from "../support/console/admin.ts";
import { FAILURES, panel, param, rows, TRAFFIC, untilTotal, useEvents } from "./events.ts";
import { store } from "./events-traffic.ts";
import { expectAccessible, HOSTILE_HTML, screenshot } from "../support/console/fixture.ts";

const { suite, openEvents, openEvent, storeTraffic } = useEvents();

const HOUR_MS = 3_600_000;

const clipboard = (page: Page): Promise<string> => page.evaluate("navigator.clipboard.readText()");
async function exported(page: Page, format: string): Promise<string> {
  await button(page, "Export").click();
  await button(page, format).click();
  const [file] = await Promise.all([page.waitForEvent("download"), button(page, "Download").click()]);
  return await text(await file.createReadStream());
}

test("an empty installation explains how to send an event, and the form sends one", async () => {
  const page = await openEvents();
  await page.getByText(`curl ${suite.weir.baseUrl}/v1/events`).waitFor();
  await screenshot(page, "events-empty");
  await button(page, "Send a test event").last().click();
  await page.getByLabel("Source").fill("not a URI");
  await button(page, "Send").click();
  await page
    .getByRole("dialog")
    .getByText(/^Source: /)
    .waitFor();
  await screenshot(page, "send");
  await expectAccessible(page);
  await page.getByLabel("Source").fill("/console");
  await button(page, "Send").click();
  await panel(page, "Payload").getByText("Hello from the console").waitFor();
  await panel(page, "Journey").getByText("Stored", { exact: true }).waitFor();
});

test("a search that mixes AND and OR shows both readings, until it has parentheses", async () => {
  const page = await openEvents({ filter: "id = a id = b OR id = c" });
  const error = page.getByRole("status").locator("code").getByText('id = "a" AND (id = "b" OR id = "c")');
  await error.waitFor();
  expect(await page.getByRole("main").textContent()).not.toContain("`");
  await screenshot(page, "events-precedence");
  await expectAccessible(page);
  await page.getByRole("textbox", { name: "Filter" }).fill("id = a (id = b OR id = c)");
  await error.waitFor({ state: "detached" });
});

test("both formats of an export have the time as the producer wrote it", async () => {
  const time = new Date().toISOString().replace(/\.\d+Z/, ".120+05:30");
  const { event } = parseCloudEvent(
    JSON.stringify({ specversion: "1.0", id: "1", source: "/zoned", type: "t", time }),
  );
  const { ingest } = createClients(suite.weir.baseUrl, await suite.weir.token());
  await ingest.createEvent({ event, waitFor: Stage.STORED });
  const page = await openEvents({ filter: 'source = "/zoned"', from: "all" });
  await untilTotal(page, 1);
  for (const format of ["CSV", "NDJSON"]) expect(await exported(page, format)).toContain(`"${time}"`);
});

/** Expects a time to be an hour before a moment that lies between `startedAt` and now. */
function expectHourBefore(time: string | null | undefined, startedAt: number): void {
  const end = Date.parse(time ?? "") + HOUR_MS;
  expect(end).toBeGreaterThanOrEqual(startedAt);
  expect(end).toBeLessThanOrEqual(Date.now());
}

test("an export has the page's rows although its time range has moved on, and is not offered during a live tail", async () => {
  await store(suite.weir, [{ id: "on-the-page", source: "/aging" }]);
  const startedAt = Date.now();
  const page = await openEvents({ filter: 'source = "/aging"', from: "now-1h" });
  await untilTotal(page, 1);
  await store(suite.weir, [{ id: "late", source: "/aging", time: new Date(startedAt - 60_000) }]);
  await page.clock.setFixedTime(Date.now() + HOUR_MS);
  const exporting = page.waitForRequest("**/ExportEvents");
  expect((await exported(page, "CSV")).match(/on-the-page|late/g)).toEqual(["on-the-page"]);
  // The server's clock cannot be moved, so this checks that the request has the start of the page's search.
  expectHourBefore(/ time >= "(.+?)"/.exec(String((await exporting).postDataBuffer()))?.[1], startedAt);

  await page.getByRole("switch", { name: "Live" }).click();
  await expect.poll(() => button(page, "Export").getAttribute("aria-description")).toContain("live tail");
});

test("after a live tail, the page has the events that arrived, and its export has no others", async () => {
  const source = "/arriving";
  const send = (count: number) =>
    store(
      suite.weir,
      Array.from({ length: count }, () => ({ source })),
    );
  await send(1);
  const page = await openEvents({ filter: `source = "${source}"` });
  await untilTotal(page, 1);
  // The first search stays recent enough to be shown again.
  await page.clock.setFixedTime(Date.now());
  const live = page.getByRole("switch", { name: "Live" });
  await live.click();
  await button(page, "Pause").waitFor();
  await send(150);

  const total = panel(page, "Results").getByText(/^\d+ events?$/);
  const counted = new AbortController();
  const traffic = (async () => {
    for (let sent = 0; sent < 500 && !counted.signal.aborted; sent += 1) await send(1);
  })();
  await live.click();
  const shown = Number.parseInt((await total.textContent())!);
  counted.abort();
  await traffic;
  expect(shown).toBeGreaterThan(150);

  await send(5);
  const searches: string[] = [];
  page.on("request", (each) => void (each.url().endsWith("/SearchEvents") && searches.push(each.url())));
  expect((await exported(page, "NDJSON")).trim().split("\n")).toHaveLength(shown);
  await page.getByText(`Exported ${shown} events.`).waitFor();
  expect(searches).toEqual([]);
});

test("a bar of the histogram leads to the part of its interval that was counted", async () => {
  const start = Math.floor(Date.now() / HOUR_MS - 2) * HOUR_MS;
  const offsets = [100, 300];
  await store(
    suite.weir,
    offsets.map((ms) => ({ source: "/bar", time: new Date(start + ms) })),
  );
  const from = new Date(start + 200).toISOString();
  const page = await openEvents({ filter: "source = /bar", from });
  await untilTotal(page, 1);
  await page.locator(".u-over").click();
  await expect.poll(() => param(page, "to")).toBe(new Date(start + 1000).toISOString());
  expect(param(page, "from")).toBe(from);
});

test("a group of a statistic leads to the events that were counted, whatever the time is now", async () => {
  const time = new Date(Date.now() - 60_000);
  const event = { source: "/counted", time };
  await store(suite.weir, [event, event]);
  const page = await openEvents({ filter: "source = /counted", from: "now-1h", stats: "1" });
  await page.getByLabel("Group by").fill("15m");
  await page.clock.setFixedTime(Date.now() + 600_000);
  const startedAt = Date.now();
  await button(page, "Calculate").click();
  await page.getByText("2 events in 1 group").waitFor();
  await store(suite.weir, [event]);
  await page.getByRole("table", { name: "Groups" }).getByRole("link").click();
  expectHourBefore(param(page, "from"), startedAt);
  await untilTotal(page, 2);
});

test("the events of a group say that newer ones are left out, until the user asks for those", async () => {
  const event = { source: "/drilled" };
  await store(suite.weir, [event]);
  const page = await openEvents({ filter: "source = /drilled", stats: "1", by: "type" });
  await page.getByRole("table", { name: "Groups" }).getByRole("link").click();
  await untilTotal(page, 1);
  await store(suite.weir, [event]);

  await page.getByRole("switch", { name: "Live" }).click();
  await page.getByTestId("tail-status").getByText("Connected").waitFor();
  await store(suite.weir, [{ ...event, subject: "arrived-live" }]);
  await page.getByText("arrived-live").first().waitFor();

  await page.goBack();
  await untilTotal(page, 1);
  await page.getByText(/Events that Weir received after .+ are left out/).waitFor();
  await screenshot(page, "events-as-of");
  await button(page, "Include them").click();
  await untilTotal(page, 3);

  await page.goBack();
  await untilTotal(page, 1);
  await page.getByRole("button", { name: "Time range" }).click();
  await button(page, "Last hour").click();
  await untilTotal(page, 3);
  expect(param(page, "asof")).toBeNull();
});

test("a chart of a statistic draws the highest series or those that are chosen, above exact totals", async () => {
  // The busier a route is, the faster it is.
  const requests = Array.from({ length: 14 }, (_, route) =>
    Array.from({ length: 15 - route }, (__, user) => ({
      source: "/routes",
      time: new Date(Date.now() - (1 + (user % 2)) * HOUR_MS),
      data: JSON.stringify({ route: `/r${route}`, ms: 100 * (route + 1), user }),
    })),
  ).flat();
  await store(suite.weir, requests);
  const form = { by: "hour", by2: "data.route", percentile_of: "data.ms", percentiles: "95" };
  const page = await openEvents({ filter: "source = /routes", stats: "1", distinct: "data.user", ...form });
  const dialog = page.getByRole("dialog");
  const drawn = () => dialog.locator(".legend > span").allTextContents();
  await page.getByRole("img", { name: "p95 by hour" }).waitFor();
  expect(await drawn()).toEqual(["/r13", "/r12", "/r11", "/r10", "/r9", "/r8"]);
  const totals = () => dialog.locator(".stats-total > *").allTextContents();
  expect(await totals()).toEqual(["Total", "119", "1,200", "15"]);

  await dialog.getByText("Choose series").click();
  await dialog.getByRole("checkbox", { name: "/r12" }).click();
  await dialog.getByRole("checkbox", { name: "/r0" }).click();
  await screenshot(page, "stats-series");
  await expectAccessible(page);
  await page.reload();
  await expect.poll(drawn).toEqual(["/r13", "/r11", "/r10", "/r9", "/r8", "/r0"]);
  await button(page, "Show the highest").click();
  await button(dialog, "Events").click();
  await expect.poll(drawn).toEqual(["/r0", "/r1", "/r2", "/r3", "/r4", "/r5", "8 others"]);

  await page.getByLabel("Limit").fill("3");
  await button(page, "Calculate").click();
  await expect.poll(totals).toEqual(["Total of all 28 groups", "119", "1,200", "15"]);
  await dialog.getByText("The chart has only the groups within the limit.").waitFor();
  await page.setViewportSize({ width: 390, height: 844 });
  await dialog.locator(".stats-total").scrollIntoViewIfNeeded();
  await screenshot(page, "stats-series-390");
});

test("the form of a statistic warns of a misspelt field, outlasts its dialog, and opens only when asked", async () => {
  await store(suite.weir, [{ source: "/spelling", data: '{"currency": "EUR"}' }]);
  const page = await openEvents({ filter: "source = /spelling", stats: "1" });
  await page.getByLabel("Group by").fill("data.curency");
  await page.getByText("Show each group's latest event").click();
  await button(page, "Done").click();
  await button(page, "Group and sum").click();
  expect.soft(await page.getByLabel("Group by").inputValue()).toBe("data.curency");

  await page.getByLabel("Group by").fill("data.curency");
  await page.getByLabel("Show each group's latest event").check();
  await button(page, "Calculate").click();
  const latest = page.getByRole("table", { name: "Groups" }).locator("td").getByRole("link");
  await latest.waitFor();
  expect
    .soft(await page.getByRole("dialog").textContent())
    .toContain("No matching event has a value in data.curency.");

  await latest.click();
  await panel(page, "Payload").getByRole("button", { name: "currency" }).click();
  await page.getByRole("menuitem", { name: "Show matching events" }).click();
  expect([...new URL(page.url()).searchParams.keys()]).toEqual(["filter"]);
  await untilTotal(page, 1);
});

describe("the Events page", () => {
  beforeEach(storeTraffic);

  test("groups and sums the matches, says what is left out, and leads to a group's events", async () => {
    const payloads = [
      '{"amount": 12345678901234567890.1, "currency": "EUR"}',
      '{"amount": "0.2", "currency": "EUR"}',
      '{"amount": -4e18, "currency": "USD"}',
      '{"amount": "n/a", "currency": "USD"}',
      JSON.stringify({ amount: 1e18, currency: HOSTILE_HTML }),
      "{}",
    ];
    await store(
      suite.weir,
      payloads.map((data) => ({ source: "/refunds", subject: "one-key", data })),
    );
    const page = await openEvents({ filter: "source = /refunds" });
    await button(page, "Group and sum").click();
    await page.getByLabel("Group by").fill("currency");
    await page.getByLabel("Sum", { exact: true }).fill("data.amount");
    await button(page, "Calculate").click();
    await page.getByRole("alert").getByText('Cannot group by "currency".').waitFor();
    await page.getByLabel("Group by").fill("data.currency");
    await button(page, "Calculate").click();
    const groups = page.getByRole("table", { name: "Groups" });
    await groups.waitFor();
    expect(await groups.locator("tbody :is(th, td)").allTextContents()).toEqual(
      [
        ["EUR", "2", "12,345,678,901,234,567,890.3"],
        [HOSTILE_HTML, "1", "1,000,000,000,000,000,000.0"],
        ["(none)", "1", "–1 missing"],
        ["USD", "2", "-4,000,000,000,000,000,000.01 not numeric"],
      ].flat(),
    );
    await page.getByText("This may be incomplete. 1 event has no data.amount.").waitFor();
    await screenshot(page, "stats");
    await expectAccessible(page);
    await page.setViewportSize({ width: 390, height: 844 });
    await screenshot(page, "stats-390");
    const { x, width } = (await groups.boundingBox())!;
    expect(x + width).toBeLessThanOrEqual(390);

    await groups.getByRole("link", { name: "USD" }).click();
    await untilTotal(page, 2);
    await screenshot(page, "stats-events-390");
    await page.goBack();
    await groups.waitFor();

    // The call gets no response, so it is still running when it is stopped.
    await page.route("**/AggregateEvents", () => {});
    await Promise.all([page.waitForRequest("**/AggregateEvents"), button(page, "Calculate").click()]);
    await screenshot(page, "stats-running");
    await Promise.all([
      page.waitForEvent("requestfailed", (request) => request.url().endsWith("/AggregateEvents")),
      page.getByRole("dialog").getByRole("button", { name: "Stop" }).click(),
    ]);
    await page.getByText("Stopped after 0 events, so there is no result.").waitFor();
    expect(await groups.count()).toBe(0);
  });

  test("draws a chart of a result by time, with averages, extremes and latest events", async () => {
    const lastHour = Math.floor(Date.now() / 3_600_000) - 1;
    const readings = [0, 1, 2, 3, 6, 7, 8, 9, 10].flatMap((age) =>
      ["cellar", "roof"].flatMap((subject, height) =>
        [0, 1].map((minute) => ({
          source: "/sensors",
          subject,
          time: new Date((lastHour - age) * 3_600_000 + minute * 60_000),
          data: JSON.stringify({ celsius: 4 - age * height + minute / 4 }),
        })),
      ),
    );
    await store(suite.weir, readings);
    const page = await openEvents({ filter: "source = /sensors", stats: "1" });
    await page.getByLabel("Group by").fill("hour");
    await page.getByLabel("Then by").fill("subject");
    for (const label of ["Average", "Minimum", "Maximum"])
      await page.getByLabel(label, { exact: true }).fill("data.celsius");
    await page.getByText("Show each group's latest event").click();
    await button(page, "Calculate").click();
    const chart = page.getByRole("img", { name: "Average by hour" });
    await chart.hover({ position: { x: 70, y: 60 } });
    await expect
      .poll(() => page.locator(".chart-tip .row").allTextContents())
      .toEqual(["roof-5.875", "cellar4.125"]);
    const oldestOfRoof = page.getByRole("table", { name: "Groups" }).locator("tbody tr").nth(1);
    expect(await oldestOfRoof.locator("td").allTextContents()).toEqual([
      "2",
      "-5.88",
      "-6",
      "-5.75",
      expect.stringContaining('{"celsius":-5.75}'),
    ]);
    expect(await oldestOfRoof.locator("th").textContent()).toMatch(/^[\d-]{10} \d\d:00 \+0[12]:00 · roof$/);
    await screenshot(page, "stats-chart");
    await expectAccessible(page);
    await page.setViewportSize({ width: 390, height: 844 });
    await page
      .getByRole("group", { name: "Value in the chart" })
      .getByRole("button", { name: "Events" })
      .click();
    const counts = page.getByRole("img", { name: "Events by hour" });
    await oldestOfRoof.locator("th").scrollIntoViewIfNeeded();
    await screenshot(page, "stats-chart-390");
    const { x, width } = (await counts.boundingBox())!;
    expect(x + width).toBeLessThanOrEqual(390);
    await oldestOfRoof.locator("td").getByRole("link").click();
    await panel(page, "Payload").getByText("-5.75").waitFor();
  });

  test("a chart's address restores its figures, its value and its time zone in another browser", async () => {
    const lastHour = (Math.floor(Date.now() / 3_600_000) - 1) * 3_600_000;
    const requests = Array.from({ length: 120 }, (_, index) => ({
      source: "/api",
      time: new Date(lastHour + index * 30_000),
      data: JSON.stringify({ route: `/${"ab"[index % 2]}`, ms: index * (1 + (index % 2)), user: index % 7 }),
    }));
    await store(suite.weir, requests);
    const page = await openEvents({ filter: "source = /api", stats: "1" });
    expect(await page.getByLabel("Time zone").inputValue()).toBe("Europe/Berlin");
    const fields = {
      "Group by": "15m",
      "Then by": "data.route",
      "Time zone": "Asia/Kathmandu",
      "Percentiles of": "data.ms",
      Ranks: "50, 99.9",
      "Distinct values of": "data.user",
      "Order by": "p50 desc",
      Limit: "seven",
    };
    for (const [label, value] of Object.entries(fields))
      await page.getByLabel(label, { exact: true }).fill(value);
    await page.getByText("Use a whole number above 0.").waitFor();
    await page.getByLabel("Limit").fill("7");
    await button(page, "Calculate").click();
    await page.getByRole("img", { name: "p50 by 15m" }).waitFor();
    await page
      .getByRole("group", { name: "Value in the chart" })
      .getByRole("button", { name: "p99.9" })
      .click();

    const other = await openEvents(Object.fromEntries(new URL(page.url()).searchParams));
    await other.getByText("120 events in 8 groups, limited to 7").waitFor();
    const clock = (ms: number): string =>
      new Date(ms + 345 * 60_000).toISOString().slice(0, 16).replace("T", " ");
    const slowest = other.getByRole("table", { name: "Groups" }).locator("tbody tr").first();
    expect(await slowest.locator("th, td").allTextContents()).toEqual([
      `${clock(lastHour + 45 * 60_000)} +05:45 · /b`,
      "15",
      "210",
      "238",
      "7",
    ]);
    await screenshot(other, "stats-percentiles");
    await other.getByRole("img", { name: "p99.9 by 15m" }).hover({ position: { x: 70, y: 60 } });
    await expect
      .poll(() => other.locator(".chart-tip > *").allTextContents())
      .toEqual([`${clock(lastHour)}:00`, "/a–", "/b58"]);
    await expectAccessible(other);
    await other.setViewportSize({ width: 390, height: 844 });
    await screenshot(other, "stats-percentiles-390");
  });

  test("shows a day of events, and loads more as the table scrolls", async () => {
    const page = await openEvents({ filter: 'type = "com.acme.*"' });
    await untilTotal(page, TRAFFIC.length);
    await rows(page).first().waitFor();
    await page.getByRole("group", { name: "Type" }).waitFor();
    await screenshot(page, "events");
    await expectAccessible(page);
    await page.getByRole("table").hover();
    await page.mouse.wheel(0, 5000);
    await expect.poll(() => page.getByRole("table").getAttribute("aria-rowcount")).toBe("201");
    expect(await rows(page).count()).toBeLessThan(50);
    for (const width of [1024, 390]) {
      await page.setViewportSize({ width, height: 768 });
      await screenshot(page, `events-${String(width)}`);
      await expect
        .poll(() =>
          page.evaluate("(main => main.scrollWidth - main.clientWidth)(document.querySelector('main'))"),
        )
        .toBe(0);
    }
    // On a phone, the date is within its cell.
    const cell = rows(page).first().getByRole("cell").first();
    const [outer, time] = [(await cell.boundingBox())!, (await cell.locator("time").boundingBox())!];
    expect(time.x).toBeGreaterThanOrEqual(outer.x);
    expect(time.x + time.width).toBeLessThanOrEqual(outer.x + outer.width);

    await page.clock.setFixedTime("2027-03-29T12:00:00Z");
    await page.reload();
    await page.getByRole("button", { name: /^Time range/ }).click();
    await screenshot(page, "events-time-picker-phone");
    await page.getByRole("button", { name: "Yesterday" }).click();
    await page.getByRole("button", { name: "Time range: Yesterday" }).waitFor();
    // In Berlin, the clocks went forward on that day.
    expect(Object.fromEntries(new URL(page.url()).searchParams)).toMatchObject({
      from: "2027-03-27T23:00:00.000Z",
      to: "2027-03-28T22:00:00.000Z",
    });
  });

  test("underlines errors, and completes fields and values", async () => {
    const page = await openEvents();
    await page.getByRole("group", { name: "Type" }).waitFor();
    await page.keyboard.press("/");
    // The editor is loaded on first use, and until then a plain input underlines nothing.
    await page.locator(".cm-focused").waitFor();
    await page.keyboard.type("typ = x\n");
    await page.getByText('Unknown field "typ". Did you mean type?').waitFor();
    expect(await page.locator(".filter-error").allTextContents()).toEqual(["typ"]);
    expect(param(page, "filter")).toBeNull();

    await page.keyboard.press("ControlOrMeta+a");
    await page.keyboard.type("ty");
    await page.getByRole("option", { name: "What happened" }).click();
    await page.getByRole("option", { name: "payment.failed" }).waitFor();
    await screenshot(page, "events-completion");
    await page.getByRole("option", { name: "payment.failed" }).click();
    await page.keyboard.press("Enter");
    await untilTotal(page, FAILURES.length);
    expect(param(page, "filter")).toBe('type = "com.acme.payment.failed"');
  });
});

describe("the Event page", () => {
  test("shows the exact payload, every delivery attempt, neighbours and the trace", async () => {
    await using receiver = await startReceiver((_, response) => {
      if (receiver.requests.length > 1) response.end('{"ok":true}');
      else response.writeHead(503).end(HOSTILE_HTML);
    });
    const clients = createClients(suite.weir.baseUrl, await suite.weir.token());
    await clients.subscriptions.createSubscription({
      subscriptionId: "fulfilment",
      subscription: {
        filter: 'id = "paid-7"',
        destination: { case: "webhook", value: { url: receiver.url } },
        retry: { delays: [{ seconds: 1n }] },
      },
    });
    const traceId = "4bf92f3577b34da6a3ce929d0e0e4736";
    const data = `{"order":12345678901234567890,"paid":true,"customer":{"name":"Ada O'Neil","country":"IE"},"lines":[{"sku":"A-1","price":19.90}]}`;
    const order = { source: "/shop/orders", subject: "order-7" };
    const extensions = {
      severitytext: "INFO",
      tags: "eu,retail",
      traceparent: `00-${traceId}-00f067aa0ba902b7-01`,
    };
    await store(suite.weir, [
      { ...order, type: "com.shop.order.placed", time: new Date(Date.now() - 90_000) },
      {
        ...order,
        type: "com.shop.order.paid",
        id: "paid-7",
        datacontenttype: "application/json",
        data,
        extensions,
      },
      { ...order, source: "/warehouse", type: "com.shop.order.packed", time: new Date(Date.now() + 4000) },
    ]);
    const page = await openEvent(order.source, "paid-7");
    await panel(page, "Journey").getByText("Delivered to fulfilment").waitFor();
    expect(
      await page.getByRole("list", { name: "Attempts" }).getByRole("listitem").allTextContents(),
    ).toEqual([expect.stringMatching(/^HTTP 503.*<script>/), expect.stringMatching(/^HTTP 200/)]);
    await panel(page, "Same subject").getByText("com.shop.order.packed").waitFor();
    await panel(page, "Same subject").getByText("/warehouse").waitFor();
    expect(await page.getByRole("link", { name: "View trace" }).getAttribute("href")).toBe(
      `https://traces.example/trace/${traceId}`,
    );
    await screenshot(page, "event");
    await expectAccessible(page);

    await button(page, "Copy as").click();
    await page.getByRole("menuitem", { name: "curl command", exact: true }).click();
    await expect.poll(() => clipboard(page)).toContain(data.replace("'", String.raw`'\''`));
    await page.getByRole("button", { name: "order: 12345678901234567890" }).click();
    await page.getByRole("menuitem", { name: "Show matching events" }).click();
    await untilTotal(page, 1);
    expect(param(page, "filter")).toBe("data.order = 12345678901234567890");
  });
});

test("markup, script URLs and formulas stay text on both pages and in exports", async () => {
  const data = JSON.stringify({ [HOSTILE_HTML]: HOSTILE_HTML, formula: "@SUM(A1)" });
  const [id, source, url] = ["=1+1 %2F?#", "javascript:alert(3)", "javascript:alert(4)"];
  await store(suite.weir, [
    {
      id,
      source,
      type: HOSTILE_HTML,
      subject: HOSTILE_HTML,
      dataschema: url,
      data,
      extensions: { tags: HOSTILE_HTML, traceparent: url },
    },
  ]);
  const page = await openEvents({ filter: `source = "${source}"`, columns: "type,data.formula" });
  await rows(page).getByText(HOSTILE_HTML).waitFor();
  expect(await exported(page, "CSV")).toContain(
    `"'${id}","${HOSTILE_HTML.replaceAll('"', '""')}","'@SUM(A1)"\r\n`,
  );
  expect(parseCloudEvent(await exported(page, "NDJSON")).event).toMatchObject({
    id,
    source,
    type: HOSTILE_HTML,
  });
  await rows(page).first().click();
  await page.getByRole("heading", { name: HOSTILE_HTML }).waitFor();
  await panel(page, "Payload").getByText("<script>").first().waitFor();
  await panel(page, "Same subject").getByText("This event").waitFor();
  expect(await page.locator("main :is(img, script, [href^='javascript'])").count()).toBe(0);
});

test("the live tail holds still while it is read, and misses nothing across a server restart", async () => {
  const send = (...ids: string[]) =>
    store(
      suite.weir,
      ids.map((id) => ({ id, source: "/live", subject: "one-key" })),
    );
  const page = await openEvents({ filter: 'source = "/live"', columns: "id,type,source" });
  const shown = () => rows(page).locator("[data-column=id]").allTextContents();
  await page.getByRole("switch", { name: "Live" }).click();
  await page.getByText("Waiting for events").waitFor();
  await send("1", "2");
  await expect.poll(shown).toEqual(["2", "1"]);

  await rows(page).first().hover();
  await send("3");
  await button(page, "1 new event").waitFor();
  expect(await shown()).toEqual(["2", "1"]);
  await page.mouse.move(0, 0);
  await expect.poll(shown).toEqual(["3", "2", "1"]);
  await button(page, "Pause").click();

  await Promise.all([page.getByText("Reconnecting").waitFor(), suite.weir.restartServer()]);
  await send("4", "5");
  await button(page, "2 new events").waitFor({ timeout: 40_000 });
  await screenshot(page, "events-live-paused");
  await button(page, "2 new events").click();
  await expect.poll(shown).toEqual(["5", "4", "3", "2", "1"]);
  await page.getByText("Reconnected.").waitFor();
  await screenshot(page, "events-live");
  await expectAccessible(page);
});

test("the live tail and a search say so while storing is behind", async () => {
  const weir = createWeirClient({ baseUrl: suite.weir.baseUrl, token: await suite.weir.token() });
  const { consumers } = await weir.admin();
  const name = `consumers/${suite.weir.group}`;
  const page = await openEvents({ filter: 'source = "/delayed"' });
  await page.getByRole("switch", { name: "Live" }).click();
  const status = page.getByTestId("tail-status");
  await status.getByText("Connected").waitFor();
  await consumers.pauseConsumer({ name });
  try {
    await weir.publish({ source: "/delayed", type: "com.example.test" });
    await status.getByText("Delayed").waitFor({ timeout: 30_000 });
    expect(await page.getByText("Storing is behind").count()).toBe(1);
    const searched = await openEvents({ filter: 'source = "/delayed"' });
    await searched.getByText("Storing was behind during this search").waitFor();
  } finally {
    await consumers.resumeConsumer({ name });
  }
  await status.getByText("Connected").waitFor({ timeout: 30_000 });
});
