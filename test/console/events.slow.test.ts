import { text } from "node:stream/consumers";

import { type Locator, type Page } from "playwright-core";
import { beforeEach, describe, expect, test } from "vitest";

import { formatEventName, parseCloudEvent } from "../../sdk/index.ts";
import { startReceiver } from "../deliveries/receiver.ts";
import { createClients } from "../server/clients.ts";
import { sql } from "../server/dead-letters/poison.ts";
import { shopTraffic, store } from "./events-traffic.ts";
import { expectAccessible, HOSTILE_HTML, screenshot, useConsole } from "./support.ts";

const suite = useConsole({
  env: {
    WEIR_SECRET_KEYS: Buffer.alloc(32, 1).toString("base64"),
    WEIR_WEBHOOK_ALLOWED_NETWORKS: "127.0.0.0/8",
    WEIR_CONSOLE_TRACE_URL: "https://traces.example/trace/{traceId}",
  },
});

const TRAFFIC = shopTraffic(3000);
const FAILURES = TRAFFIC.filter(({ type }) => type === "com.acme.payment.failed");

const rows = (page: Page): Locator => page.getByRole("rowgroup").getByRole("row");
const panel = (page: Page, name: string): Locator => page.getByRole("region", { name });
const button = (page: Page, name: string): Locator => page.getByRole("button", { name, exact: true });
const param = (page: Page, name: string): string | null => new URL(page.url()).searchParams.get(name);
const clipboard = (page: Page): Promise<string> => page.evaluate("navigator.clipboard.readText()");
const openEvents = (params: Record<string, string> = {}) =>
  suite.open(`events?${String(new URLSearchParams(params))}`);
const openEvent = (source: string, id: string) =>
  suite.open(`event?name=${encodeURIComponent(formatEventName(source, id))}`);

async function untilTotal(page: Page, count: number): Promise<void> {
  await panel(page, "Results")
    .getByText(new RegExp(`^${count.toLocaleString("en")} events?$`))
    .waitFor();
}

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
  await page.getByRole("dialog").getByText("INVALID_ATTRIBUTES").waitFor();
  await screenshot(page, "send");
  await expectAccessible(page);
  await page.getByLabel("Source").fill("/console");
  await button(page, "Send").click();
  await panel(page, "Payload").getByText("Hello from the console").waitFor();
  await panel(page, "Journey").getByText("Stored", { exact: true }).waitFor();
});

describe("the Events page", () => {
  // Unlike beforeAll, this does not run where the tests are skipped.
  let stored: Promise<void> | undefined;
  beforeEach(() => (stored ??= store(suite.weir, TRAFFIC)));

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

  test("narrows by facet, time and zoom, and keeps the view through back, reload and a saved search", async () => {
    const page = await openEvents({ filter: 'type = "com.acme.*"' });
    await button(page, "Exclude ERROR").click();
    await untilTotal(page, TRAFFIC.length - FAILURES.length);
    await page.getByRole("button", { name: /^ERROR/ }).click();
    await untilTotal(page, FAILURES.length);
    expect(param(page, "filter")).toBe('type = "com.acme.*" AND severity = ERROR');

    await page.locator(".u-over").dragTo(page.locator(".u-over"), {
      sourcePosition: { x: 300, y: 30 },
      targetPosition: { x: 600, y: 30 },
      steps: 4,
    });
    const [from, to] = [new Date(param(page, "from")!), new Date(param(page, "to")!)];
    await untilTotal(page, FAILURES.filter(({ time }) => time! >= from && time! < to).length);
    await page.goBack();
    await untilTotal(page, FAILURES.length);

    await page.getByRole("button", { name: "Time range" }).click();
    await screenshot(page, "events-time");
    await page.getByLabel("From").fill("2020-01-01 01:00");
    await button(page, "Apply").click();
    expect(param(page, "from")).toBe("2020-01-01T00:00:00.000Z");

    await button(page, "Saved").click();
    await page.getByLabel("Name").fill("Failures");
    await button(page, "Save").click();
    await page.getByRole("link", { name: "Events", exact: true }).click();
    await page.reload();
    await button(page, "Saved").click();
    await page.getByRole("link", { name: "Failures" }).click();
    await untilTotal(page, FAILURES.length);
  });

  test("opens an event by keyboard, and a click on its payload adds a column", async () => {
    const page = await openEvents({ filter: "severity = ERROR" });
    await rows(page).first().waitFor();
    for (const key of ["j", "j", "j", "k", "Enter"]) await page.keyboard.press(key);
    await panel(page, "Attributes").getByText(FAILURES[1]!.subject!).waitFor();
    await page.keyboard.press("Escape");
    await rows(page).first().click();
    await page.getByRole("button", { name: "currency" }).click();
    await page.getByRole("menuitem", { name: "Add as a column" }).click();
    await rows(page).first().getByText("EUR", { exact: true }).waitFor();
    expect(param(page, "filter")).toBe("severity = ERROR");
  });

  test("shows the server's message in each panel that fails", async () => {
    const page = await openEvents({ filter: "severity >= warning" });
    for (const name of ["Results", "Volume", "Fields"]) {
      expect(await panel(page, name).getByRole("alert").textContent()).toContain("Did you mean WARN?");
    }
    await screenshot(page, "events-failing");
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
      { ...order, type: "com.shop.order.packed", time: new Date(Date.now() + 4000) },
    ]);
    const page = await openEvent(order.source, "paid-7");
    await panel(page, "Journey").getByText("Delivered to fulfilment").waitFor();
    expect(
      await page.getByRole("list", { name: "Attempts" }).getByRole("listitem").allTextContents(),
    ).toEqual([expect.stringMatching(/^HTTP 503.*<script>/), expect.stringMatching(/^HTTP 200/)]);
    await panel(page, "Same subject").getByText("com.shop.order.packed").waitFor();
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

  test("renders only part of a large or binary payload", async () => {
    await store(suite.weir, [
      {
        id: "large",
        datacontenttype: "application/json",
        data: JSON.stringify(Array.from({ length: 140_000 }, (_, index) => index)),
      },
      { id: "binary", datacontenttype: "application/octet-stream", data: new Uint8Array(900_000).fill(0xfe) },
    ]);
    const large = await openEvent("/test", "large");
    await button(large, "Show more (139,900 left)").waitFor();
    const binary = await openEvent("/test", "binary");
    expect(await binary.getByRole("group", { name: "Raw payload" }).textContent()).toMatch(
      /^0000 {2}fe fe .{4000,5000}$/s,
    );
  });

  test("leads to the dead letter of an event that was not stored", async () => {
    await sql(
      suite.weir,
      `create function reject_event() returns trigger language plpgsql as $$ begin
         if new.type = 'rejected' then raise exception 'not this one' using errcode = '22023'; end if; return new; end $$;
       create trigger rejecting before insert on events.event for each row execute function reject_event()`,
    );
    const page = await openEvents();
    await button(page, "Send a test event").click();
    await page.getByRole("dialog").getByLabel("Type").fill("rejected");
    await button(page, "Send").click();
    await page.getByText("This event is not stored").waitFor();
    expect(await page.getByRole("link", { name: "View the dead letter" }).getAttribute("href")).toContain(
      "/dead-letters?name=deadLetters",
    );
    await screenshot(page, "event-dead-lettered");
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

test("the table previews payloads, in a search and live", async () => {
  const source = "/previews";
  const payloads = [{ note: HOSTILE_HTML }, "x".repeat(5_000), Uint8Array.of(0xff, 0, 1), undefined];
  await store(
    suite.weir,
    payloads.map((data, index) => ({ id: String(index), source, subject: "one-key", data })),
  );
  const page = await openEvents({ filter: `source = "${source}"` });
  const shown = async () => (await rows(page).locator("[data-column=payload]").allTextContents()).toSorted();
  const expected = ["", "3 B, binary", `${"x".repeat(200)}…`, JSON.stringify(payloads[0])];
  await expect.poll(shown).toEqual(expected);
  await screenshot(page, "events-previews");
  await page.getByRole("switch", { name: "Live" }).click();
  await button(page, "Pause").waitFor();
  await expect.poll(shown).toEqual(expected);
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
