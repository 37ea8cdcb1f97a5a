import { type Locator, type Page } from "playwright-core";
import { afterAll, beforeAll, describe, expect, it } from "vitest";

import { DesiredState, RestartStep } from "#gen/weir/admin/v1/consumer_pb.ts";
import { RedriveState } from "#gen/weir/admin/v1/dead_letter_pb.ts";
import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { Stage } from "#gen/weir/v1/event_pb.ts";

import { AS_WATCHED, type Application, createApplication } from "../support/outbox/application.ts";
import { type Clients, createClients } from "../support/server/clients.ts";
import { publish, publishRejected, sql } from "../support/server/poison.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import {
  button,
  confirm,
  expectNeedsScope,
  expectText,
  goTo,
  review,
  reviewBothWidths,
  rows,
} from "../support/console/admin.ts";
import { HOSTILE_HTML, screenshot, useConsole } from "../support/console/fixture.ts";

let application: Application;
let clients: Clients;
// Hooks run in reverse order, so this one runs after Weir has stopped.
afterAll(() => application?.[Symbol.asyncDispose]());
const suite = useConsole(async () => {
  application = await createApplication();
  return {
    serve: true,
    env: {
      WEIR_OUTBOXES: `shop=${application.relayUrl}`,
      WEIR_OUTBOX_RETRY_DELAY: "10ms",
      WEIR_OUTBOX_POLL: "500ms",
    },
  };
});
beforeAll(async () => {
  if (suite.weir === undefined) return;
  clients = createClients(suite.weir.baseUrl, await suite.weir.token());
  // These tests cause problems and count records. An alert about a problem would be one more record, a minute later.
  await sql(
    suite.weir,
    `create function public.discard() returns trigger language plpgsql as 'begin return null; end'`,
  );
  await sql(
    suite.weir,
    `create trigger discard_alerts before insert on delivery.notice
    for each row when (new.kind = 'problem') execute function public.discard()`,
  );
});

const KINDS = [
  ["com.acme.order.placed", "/shop", "INFO"],
  ["com.acme.order.placed", "/shop/eu", "INFO"],
  ["com.acme.order.placed", "/shop", "INFO"],
  ["com.acme.payment.captured", "/billing", "INFO"],
  ["com.acme.stock.low", "/warehouse", "WARN"],
  ["com.acme.payment.captured", "/billing", "INFO"],
  ["com.acme.cart.updated", "/shop", "DEBUG"],
  ["com.acme.payment.declined", "/billing", "ERROR"],
] as const;

async function send(events: readonly Record<string, string>[], waitFor: Stage = Stage.STORED): Promise<void> {
  const batch = { events: events.map((each) => toMessage(sketch(each))), waitFor };
  await clients.ingest.batchCreateEvents(batch, { timeoutMs: 25_000 });
}

const consumer = async () => (await clients.consumers.listConsumers({})).consumers[0]!;
const depth = () => clients.deadLetters.getDeadLetterDepth({});
const figure = (page: Page, label: string) =>
  page.locator(".stat").filter({ has: page.getByText(label, { exact: true }) });
const valueOf = (page: Page, label: string) =>
  expect.poll(() => figure(page, label).locator("strong").textContent());

const LAPTOP = { width: 1280, height: 800 };

/** Whether an element is within a laptop's width, with none of its text cut off. */
const isWhole = (element: Locator): Promise<boolean> =>
  element.evaluate(
    (each, width) => each.getBoundingClientRect().right <= width && each.scrollWidth <= each.clientWidth,
    LAPTOP.width,
  );

describe("a new installation", () => {
  it("explains each empty page", async () => {
    const page = await suite.open("");
    await expectText(page, "Send your first event");
    await expectText(page, "No problems found");
    await screenshot(page, "overview-empty");
    for (const [name, text] of [
      ["Dead letters", "No unresolved dead letters"],
      ["Consumers", "No pull subscriptions"],
      ["Audit log", "No changes yet"],
    ] as const) {
      await goTo(page, name);
      await expectText(page, text);
      await screenshot(page, `${name.toLowerCase().replace(" ", "-")}-empty`);
    }
  });
});

describe("outboxes", () => {
  it("shows an outbox that has left the settings, and forgets it", async () => {
    await sql(
      suite.weir,
      `insert into admin.relayed_outbox (outbox, address, worker, is_own_database, relayed_at)
      values ('billing', 'billing at db.example', 'gone', false, now() - interval '1h')`,
    );
    const page = await suite.open("outboxes");
    await expectText(page, "It is no longer in WEIR_OUTBOXES.");
    await page.getByRole("link", { name: "billing" }).click();
    await expectText(page, "billing at db.example");
    await button(page, "Forget…").click();
    await confirm(page, "forget", "Forget");
    await expect.poll(() => rows(page, "Outboxes").count()).toBe(1);
  });

  it("inspects, requeues and discards poisoned entries", async () => {
    const record = "select weir.record_event('com.acme.order.placed', '/shop', $1, $2, $3, $4)";
    for (const id of ["bad-1", "bad-2"])
      await application.app.query(record, [
        JSON.stringify({ note: HOSTILE_HTML }),
        id,
        id,
        JSON.stringify({ ...AS_WATCHED, "Not Valid": HOSTILE_HTML }),
      ]);
    await expect.poll(() => application.count("poisoned")).toBe(2);

    await application.owner.query(`create table orders (id int primary key, status text);
      select weir.watch_table('orders', '/shop', 'com.acme.order', '{status}'); alter table orders rename status to state`);

    const page = await suite.open("outboxes");
    await rows(page, "Outboxes").first().waitFor();
    await screenshot(page, "outboxes");
    await page.getByRole("link", { name: "shop" }).click();
    await expect.poll(() => rows(page, "Entries").count()).toBe(2);
    await expectText(rows(page, "Watched tables"), "public.orders");
    await expectText(page, "It no longer has a column that its watch names: status.");
    await review(page, "outbox");
    await rows(page, "Entries").first().getByRole("link").click();
    await expectText(page, "Rejected 1 time");
    await expectText(page, HOSTILE_HTML);
    await screenshot(page, "outbox-entry");

    await application.owner.query("update weir.poisoned set extensions = null where id = 'bad-1'");
    await button(page, "Requeue…").click();
    await confirm(page, "requeue", "Requeue");
    const { stage } = await clients.search.waitForEvent({
      name: "events/%2Fshop:bad-1",
      timeout: { seconds: 25n },
    });
    expect(stage).toBe(Stage.STORED);

    await page.getByRole("link", { name: "Outbox shop" }).click();
    await button(page, "Discard all…").click();
    await expectText(page, "1 entry will be deleted permanently.");
    await screenshot(page, "outbox-discard");
    await application.app.query(record, [
      "{}",
      "late",
      "late",
      JSON.stringify({ ...AS_WATCHED, "Not Valid": "x" }),
    ]);
    await expect.poll(() => application.count("poisoned")).toBe(2);
    await confirm(page, "discard", "Discard");
    const poisoned = async () => (await application.owner.query("select id from weir.poisoned")).rows;
    await expect
      .poll(poisoned, { message: "Only the entry in the plan is discarded." })
      .toEqual([{ id: "late" }]);
    // The relay reports each poisoned entry with an event, which must not arrive during later tests.
    const reports = () => clients.search.searchEvents({ filter: 'type = "weir.outbox.poisoned"' });
    await expect.poll(async () => (await reports()).events.length).toBe(3);
  });
});

describe("dead letters", () => {
  it("shows the original record as text, and replays the selected dead letters", async () => {
    const value = Buffer.from(HOSTILE_HTML);
    await publish(suite.weir, [
      { key: Buffer.from([0xff, 0]), value, headers: [["link", Buffer.from("javascript:alert(3)")]] },
    ]);
    const repair = await publishRejected(suite.weir, 8);
    await expect
      .poll(
        async () =>
          (await clients.deadLetters.listDeadLetters({ filter: 'source = "/one"' })).deadLetters.length,
      )
      .toBe(8);
    await repair();

    const page = await suite.open("dead-letters");
    await rows(page, "Dead letters").first().waitFor();
    await review(page, "dead-letters");
    await page.getByLabel("Reason").selectOption("UNKNOWN_MODE");
    await expect.poll(() => rows(page, "Dead letters").count()).toBe(1);
    await rows(page, "Dead letters").getByRole("link").click();
    await page.reload();
    expect(await page.getByRole("group", { name: "Value" }).textContent()).toBe(HOSTILE_HTML);
    await expectText(page, "javascript:alert(3)");
    expect(await page.locator("a[href^=javascript]").count()).toBe(0);
    await review(page, "dead-letter");
    await page.keyboard.press("Escape");
    expect(await page.getByLabel("Reason", { exact: true }).inputValue()).toBe("UNKNOWN_MODE");

    await page.getByLabel("Reason", { exact: true }).selectOption("");
    await page.getByLabel("Filter").fill('id = "0" OR id = "1"');
    await page.keyboard.press("Enter");
    await expect.poll(() => rows(page, "Dead letters").count()).toBe(2);
    await page.getByRole("checkbox", { name: "Select all on this page" }).check();
    await button(page, "Replay 2 selected…").click();
    await expect.poll(() => rows(page, "Plan").count()).toBe(2);
    expect((await depth()).replayed).toBe(0n);
    await review(page, "dead-letters-replay");
    await confirm(page, "replay", "Replay");
    await expectText(page, "Published 2 of 2 records.");
    await expect
      .poll(async () => (await clients.search.searchEvents({ filter: 'source = "/one"' })).events.length)
      .toBe(2);
  });

  it("starts, pauses and cancels a redrive", async () => {
    // Each of these fails again, and at one per second the redrive outlasts the test.
    await publish(
      suite.weir,
      Array.from({ length: 90 }, () => ({ value: Buffer.from("no event") })),
    );
    const countUnknownMode = async () =>
      (await clients.deadLetters.listDeadLetters({ reason: "UNKNOWN_MODE", pageSize: 200 })).deadLetters
        .length;
    await expect.poll(countUnknownMode).toBe(91);
    const page = await suite.open("dead-letters?reason=UNKNOWN_MODE");
    await button(page, "Start redrive…").click();
    await page.getByLabel("Records per second").fill("1");
    await button(page, "Review plan").click();
    await expectText(page.getByRole("dialog"), /^91$/);
    await publish(suite.weir, [{ value: Buffer.from("after the plan") }]);
    await expect.poll(countUnknownMode).toBe(92);
    await confirm(page, "redrive", "Start redrive");
    await expectText(page, /^[1-9]\d* of 91 planned/);
    await goTo(page, "Dead letters");
    await page.getByRole("link", { name: "View the redrive" }).click();
    await expectText(page, /^[1-9]\d* of 91 planned/);
    await button(page, "Pause").click();
    await button(page, "Resume").waitFor();
    await screenshot(page, "redrive");
    await button(page, "Cancel redrive…").click();
    await confirm(page, "cancel", "Cancel redrive");
    await expect
      .poll(async () => (await clients.deadLetters.listRedrives({})).redrives[0]?.state)
      .toBe(RedriveState.CANCELLED);
  });

  it("resolves one dead letter with a note, and then all that match a filter", async () => {
    const event = (id: string) =>
      JSON.stringify({ specversion: "1.0", id, source: "/poison", type: HOSTILE_HTML, tenantId: "x" });
    const headers = [["content-type", "application/cloudevents+json"] as const];
    await publish(suite.weir, [{ value: Buffer.from("does not match the filter") }]);
    await publish(
      suite.weir,
      ["p1", "p2", "p3"].map((id) => ({ value: Buffer.from(event(id)), headers })),
    );
    const filter = "source = /poison";
    const unresolved = async () =>
      (await clients.deadLetters.listDeadLetters({ filter, unresolved: true })).deadLetters.length;
    await expect.poll(unresolved).toBe(3);

    const page = await suite.open(`dead-letters?filter=${encodeURIComponent(filter)}`);
    await rows(page, "Dead letters").first().getByRole("link").click();
    await button(page, "Resolve…").click();
    await page.getByLabel("Note (optional)").fill(`Note ${HOSTILE_HTML}`);
    await review(page, "dead-letters-resolve");
    expect(await unresolved()).toBe(3);
    await confirm(page, "resolve", "Resolve");
    await page.locator(".page-title").getByText("Dismissed").waitFor();
    await expectText(page, `Note ${HOSTILE_HTML}`);
    expect(await button(page, "Resolve…").isDisabled()).toBe(true);

    await page.goBack();
    await expect.poll(() => rows(page, "Dead letters").count()).toBe(2);
    await button(page, "Resolve all matching…").click();
    await expectText(page, "2 dead letters will be dismissed.");
    await confirm(page, "resolve", "Resolve");
    await expectText(page, "No matching dead letters on this page");
    await page.getByLabel("State", { exact: true }).selectOption("all");
    await expect.poll(() => rows(page, "Dead letters").getByText("Dismissed").count()).toBe(3);
    const remaining = (await depth()).unresolved;
    expect(remaining).toBeGreaterThan(0n);
    await valueOf(page, "Unresolved").toBe(String(remaining));
    await review(page, "dead-letters-resolved");
  });
});

describe("the overview", () => {
  it("summarizes traffic and problems, and links each figure to its page", async () => {
    const events = Array.from({ length: 240 }, (_, n) => {
      const [type, source, severitytext] = KINDS[n % KINDS.length]!;
      const time = new Date(Date.now() - (n / 240) ** 1.3 * 23 * 3_600_000).toISOString();
      return { type, source, severitytext, time, subject: `order-${n}` };
    });
    await send([...events, { type: HOSTILE_HTML, source: "javascript:alert(3)", severitytext: "FATAL" }]);
    const { count, errorCount } = await clients.overview.getOverview({});

    const page = await suite.open("");
    await valueOf(page, "Events").toBe(String(count));
    await valueOf(page, "Error events").toBe(String(errorCount));
    await valueOf(page, "Outbox backlog").toBe("1");
    await expectText(page.getByRole("region", { name: "Needs attention" }), "Outbox shop: 1 poisoned entry");
    await expectText(page.getByRole("region", { name: "Latest error events" }), HOSTILE_HTML);
    await expectText(page.getByRole("list", { name: "Sources" }), "javascript:alert(3)");
    await expectText(page.getByRole("region", { name: "Storage" }), "Daily growth");
    expect(await page.locator("a[href^=javascript]").count()).toBe(0);
    await review(page, "overview");

    await button(page, "1 hour").click();
    await page.reload();
    await expectText(page, "Last hour");
    await page.setViewportSize({ width: 1024, height: 900 });
    await screenshot(page, "overview-narrow");
    await page.getByRole("list", { name: "Sources" }).getByText("/billing").click();
    const { searchParams } = new URL(page.url());
    expect(Object.fromEntries(searchParams)).toEqual({
      filter: 'source = "/billing"',
      from: "now-1h",
    });
    await page.goBack();
    await figure(page, "Dead letters").click();
    await page.getByRole("heading", { name: "Dead letters" }).waitFor();
  });

  it("keeps the other panels when one cannot load", async () => {
    await sql(suite.weir, "alter table consumer.dead_letter rename to hidden");
    try {
      const page = await suite.open("");
      await expectText(page, "Dead letters could not be checked");
      await expectText(page.getByRole("list", { name: "Event types" }), "com.acme.order.placed");
      await screenshot(page, "overview-failing");
      await goTo(page, "Dead letters");
      await expect.poll(() => page.getByRole("alert").count()).toBe(2);
      await screenshot(page, "dead-letters-failing");
      await button(page, "Redrives").click();
      await expect.poll(() => rows(page, "Redrives").count()).toBe(1);
    } finally {
      await sql(suite.weir, "alter table consumer.hidden rename to dead_letter");
    }
  });
});

describe("consumers", () => {
  it("pauses a group, shows its lag, and skips only the records in the confirmed plan", async () => {
    const page = await suite.open("consumers");
    await rows(page, "Consumer groups").getByRole("link").click();
    await valueOf(page, "Not stored yet").toBe("0");
    await button(page, "Pause").click();
    await button(page.getByRole("dialog"), "Pause").click();
    await expectText(page, "This consumer group is not storing events.");
    await page.locator(".page-title").getByText("Paused").waitFor();
    await send(
      Array.from({ length: 12 }, (_, n) => ({ subject: `skipped-${n}` })),
      Stage.ACCEPTED,
    );
    await valueOf(page, "Not stored yet").toBe("12");
    await review(page, "consumer");

    await button(page, "Reset offsets…").click();
    await page.getByLabel("The end of the log").check();
    await screenshot(page, "consumer-restart");
    await button(page, "Review plan").click();
    await expectText(page, "Up to 12 records will be skipped");
    await screenshot(page, "consumer-restart-plan");
    await send([{ id: "after-the-plan" }], Stage.ACCEPTED);
    await confirm(page, (await consumer()).name.replace("consumers/", ""), "Reset offsets");
    await expect.poll(async () => (await consumer()).restart?.step).toBe(RestartStep.COMPLETED);
    expect((await consumer()).desiredState).toBe(DesiredState.RUNNING);
    const { stage } = await clients.search.waitForEvent({
      name: "events/%2Ftest%2Fserver:after-the-plan",
      timeout: { seconds: 25n },
    });
    expect(stage).toBe(Stage.STORED);
    await page.getByRole("region", { name: "Last offset reset" }).waitFor();

    await expectText(page, "This consumer group has skipped up to 12 records.");
    await reviewBothWidths(page, "consumer-skipped");
    await page.getByRole("columnheader", { name: "Records read" }).waitFor();
    await button(page, "Rewind…").click();
    await confirm(page, (await consumer()).name.replace("consumers/", ""), "Reset offsets");
    await button(page, "Rewind…").waitFor({ state: "detached" });
    const filter = 'subject = "skipped-*"';
    await expect.poll(async () => (await clients.search.searchEvents({ filter })).events).toHaveLength(12);
  });

  it("shows a skip among what needs attention and in the list, and acknowledges it", async () => {
    const { name } = await consumer();
    const wait = { seconds: 25n };
    async function skip(id: string): Promise<void> {
      await clients.consumers.pauseConsumer({ name, wait });
      await send([{ id }], Stage.ACCEPTED);
      await clients.consumers.restartConsumer({
        name,
        target: { case: "latest", value: {} },
        dryRun: false,
        wait,
      });
    }
    await skip("done-without");
    const page = await suite.open("");
    const attention = page.getByRole("region", { name: "Needs attention" });
    await attention.getByRole("link", { name: "Events were skipped" }).click();
    await expectText(rows(page, "Consumer groups"), "Up to 1");
    await screenshot(page, "consumers-skipped");
    await rows(page, "Consumer groups").getByRole("link").click();
    await button(page, "Acknowledge…").click();
    await expectText(page, "You do without up to 1 record.");
    await skip("after-the-review");
    await confirm(page, "acknowledge", "Acknowledge");
    await expectText(page, "More records have been skipped meanwhile.");
    await button(page, "Cancel").click();
    await button(page, "Acknowledge…").click();
    await confirm(page, "acknowledge", "Acknowledge");
    await expectText(page, "Acknowledged up to 2 skipped records.");
    await button(page, "Acknowledge…").waitFor({ state: "detached" });
  });
});

describe("the audit log", () => {
  it("lists who did what, and shows each request as text", async () => {
    const mallory = createClients(suite.weir.baseUrl, await suite.weir.token({ sub: HOSTILE_HTML }));
    await expect(mallory.deadLetters.replayDeadLetters({ filter: "bogus =", dryRun: false })).rejects.toThrow(
      "invalid_argument",
    );
    const page = await suite.open("audit");
    await expectText(rows(page, "Audit entries").first(), HOSTILE_HTML);
    await expectText(rows(page, "Audit entries"), "Restart consumer");
    await review(page, "audit");
    await page.keyboard.press("j");
    await page.keyboard.press("Enter");
    await page.getByRole("dialog").waitFor();
    await page.reload();
    await expectText(page.getByRole("dialog"), '"filter": "bogus ="');
    await screenshot(page, "audit-entry");
  });

  it("shows the whole name of a tenant's resource on a laptop", async () => {
    const name = "tenants/globex-international/subscriptions/production-orders-endpoint";
    await expect(clients.subscriptions.pauseSubscription({ name })).rejects.toThrow("not_found");
    const page = await suite.open("audit");
    await page.setViewportSize(LAPTOP);
    const cell = page.getByRole("cell", { name });
    expect([await isWhole(cell), await isWhole(cell.locator(".name"))]).toEqual([true, true]);
    await screenshot(page, "audit-laptop");
  });
});

describe("bulk actions", () => {
  async function createQueue(id: string): Promise<string> {
    const { subscription } = await clients.subscriptions.createSubscription({
      subscriptionId: id,
      subscription: { filter: `source = "/${id}"`, destination: { case: "pull", value: {} } },
    });
    return subscription!.name;
  }

  it("cancels what was reviewed, and undoes exactly that", async () => {
    const parent = await createQueue("clicks");
    const click = (...ids: string[]) =>
      send(ids.map((id) => ({ id, source: "/clicks", subject: "buy-now" })));
    const list = async (state: DeliveryState) =>
      (await clients.deliveries.listDeliveries({ parent, state })).deliveries;
    await click("1", "2", "3");
    const page = await suite.open(`subscriptions?name=${parent}`, { pollsOften: true });
    await page.setViewportSize(LAPTOP);
    await button(page, "More actions").click();
    await page.getByRole("menuitem", { name: "Cancel deliveries…" }).click();
    await page.getByLabel("Only events that match").fill('subject = "buy-now"');
    await button(page, "Review plan").click();
    await expectText(page.getByRole("dialog").locator("strong"), /^3$/);
    await click("4", "5");
    await confirm(page, "cancel", "Cancel deliveries");
    await expectText(page, "Cancelled 3 deliveries");
    expect(await isWhole(page.getByRole("cell", { name: "3", exact: true }))).toBe(true);

    const { name: stopped } = (await list(DeliveryState.PENDING))[0]!;
    await clients.deliveries.cancelDelivery({ name: stopped });
    await button(page, "Undo…").click();
    await expectText(page.getByRole("dialog").locator("strong"), /^3$/);
    await screenshot(page, "undo-plan");
    await confirm(page, "recover", "Start recovery");
    await expectText(rows(page, "Recoveries").first(), /^Undo cancel$/);
    await expectText(rows(page, "Recoveries").first(), "Completed");
    expect((await list(DeliveryState.CANCELLED)).map(({ name }) => name)).toEqual([stopped]);
    await screenshot(page, "recoveries-laptop");
  });

  it("names each subscription with failed deliveries among the dead letters", async () => {
    for (const id of ["invoices", "mails"]) {
      const subscription = await createQueue(id);
      await send([{ source: `/${id}` }]);
      const { deliveries } = await clients.deliveries.pullDeliveries({ subscription });
      await clients.deliveries.rejectDeliveries({ subscription, ackIds: [deliveries[0]!.ackId] });
    }
    const page = await suite.open("dead-letters");
    await expect
      .poll(() => page.getByRole("link", { name: "the failed deliveries of" }).allInnerTexts())
      .toEqual(["the failed deliveries of mails", "the failed deliveries of invoices"]);
    await screenshot(page, "dead-letters-failed-deliveries");
  });

  it("promises a new event only for the first replay of a conflict", async () => {
    const event = { id: "twice", source: "/conflicts", time: new Date().toISOString() };
    await send([{ ...event, subject: "first" }]);
    await send([{ ...event, subject: "second" }], Stage.ACCEPTED);
    const conflicts = async () =>
      (await clients.deadLetters.listDeadLetters({ reason: "CONFLICT" })).deadLetters;
    await expect.poll(conflicts).toHaveLength(1);
    const page = await suite.open(`dead-letters?name=${encodeURIComponent((await conflicts())[0]!.name)}`);
    const dialog = page.getByRole("dialog");
    await button(page, "Replay…").click();
    await expectText(dialog, "delivered as a new event");
    await confirm(page, "replay", "Replay");
    await button(page, "Done").click();
    await expectText(page, "Replayed as");
    await button(page, "Replay…").click();
    await expectText(dialog, "was replayed before");
    expect(await dialog.textContent()).not.toContain("delivered as a new event");
    await screenshot(page, "replay-again");
  });
});

describe("every page", () => {
  it("disables actions that the token does not allow, with the reason", async () => {
    const page = await suite.open("", { scope: "events.read admin.read" });
    await expectText(page.getByRole("list", { name: "Subscriptions" }), "subscriptions.read");
    expect(await figure(page, "Delivered").count()).toBe(0);
    await expectText(page, "Skipped checks: sources (needs the scope sources.read)");
    await goTo(page, "Dead letters");
    await expectNeedsScope(page, "Start redrive…", "admin.write");
    await expectNeedsScope(page, "Resolve all matching…", "admin.write");
    await goTo(page, "Consumers");
    await rows(page, "Consumer groups").getByRole("link").click();
    await expectNeedsScope(page, "Reset offsets…", "admin.write");
    await goTo(page, "Outboxes");
    await page.getByRole("link", { name: "shop" }).click();
    await expectNeedsScope(page, "Discard all…", "admin.write");
  });

  it.each([
    ["consumers", "name=consumers/nobody", "CONSUMER_NOT_FOUND"],
    ["outboxes", "name=outboxes/nowhere", "OUTBOX_NOT_FOUND"],
    ["audit", "page=bogus", /^The page token /],
  ])("shows the server's error on %s?%s", async (path, query, reason) => {
    const page = await suite.open(`${path}?${query}`);
    await expectText(page.getByRole("alert"), reason);
    await screenshot(page, `${path}-failing`);
  });
});
